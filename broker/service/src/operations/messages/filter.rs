//! Applies a filter to the properties that a message is delivered with.

use prost::Message as _;
use proto::classic::Message;
use proto::encoded_message::Malformed;
use proto::remoting::PropertyMap;
use proto::{EncodedMessage, Filter, v2};

use super::{MessageOps, retries::add_retry_properties, stored::StoredMessage};
use crate::{machine::Retry, replica::Error};

impl MessageOps {
    pub(super) fn filter_cluster(&self) -> &str {
        &self.replica.effective_config().config.cluster
    }

    /// Parses the stored message of a queue entry; `None` if it does not match.
    pub(crate) fn read_matching<'a>(
        &self,
        filter: &Filter,
        stored: StoredMessage<'a>,
    ) -> Result<Option<EncodedMessage<'a>>, Error> {
        let bytes = stored.bytes;
        let unreadable = |error: Malformed| stored.unreadable(error);
        let Filter::Sql(expression) = filter else {
            return filter.read_matching(bytes).map_err(unreadable);
        };

        let message = self.as_filtered(stored)?;
        let wanted = expression.matches_map(&PropertyMap::new(&message, self.filter_cluster()));
        wanted.then(|| EncodedMessage::read(bytes)).transpose().map_err(unreadable)
    }

    /// Decodes a stored message, with the properties that an SQL filter sees.
    pub(crate) fn as_filtered(&self, stored: StoredMessage<'_>) -> Result<Message, Error> {
        let StoredMessage { topic, at, bytes } = stored;
        let unreadable = |error: Malformed| stored.unreadable(error);

        let mut message =
            Message::decode(bytes.clone()).map_err(|error| unreadable(error.into()))?;
        if Retry::may_be_in(topic) {
            let first = message.topic.clone().unwrap_or_default();
            if let Ok(Some(retry)) = self.retry_of(topic, at.queue, at.offset)? {
                add_retry_properties(&retry, &mut message, &first, topic).map_err(unreadable)?;
            }
            if topic.is_dead_letters() {
                message.system_properties.get_or_insert_default().dead_letter_queue =
                    Some(v2::DeadLetterQueue { topic: first.name, ..Default::default() });
            }
        }
        Ok(message)
    }
}
