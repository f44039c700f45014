//! Applies a filter to the properties that a message is delivered with.

use std::sync::Arc;

use prost::Message as _;
use proto::classic::Message;
use proto::encoded_message::Malformed;
use proto::filter::Expression;
use proto::remoting::PropertyMap;
use proto::{EncodedMessage, Filter, v2};

use super::{MessageOps, request::ReceiveRequest, stored::StoredMessage};
use crate::{machine::Retry, replica::Error};

/// An expression that is evaluated on stored messages, before they are granted.
#[derive(Debug, Clone)]
pub(crate) struct Prefilter {
    expression: Arc<Expression>,
    cluster: String,
}

impl Prefilter {
    pub(crate) fn matches(&self, message: &Message) -> bool {
        self.expression.matches_map(&PropertyMap::new(message, &self.cluster))
    }
}

impl MessageOps {
    fn filter_cluster(&self) -> &str {
        &self.replica.settings.book.config.cluster
    }

    /// `None` for tags, and for retries and dead letters: entries that point to one stored message
    /// may differ in their properties, so [`Self::read_matching`] alone decides.
    pub(crate) fn prefilter(&self, poll: &ReceiveRequest) -> Option<Prefilter> {
        let Filter::Sql(expression) = &poll.filter else { return None };
        let expression = Arc::clone(expression);
        let cluster = self.filter_cluster().to_owned();
        (!Retry::may_be_in(&poll.topic)).then_some(Prefilter { expression, cluster })
    }

    /// Parses the stored message of a queue entry; `None` if it does not match.
    pub(crate) fn read_matching<'a>(
        &self,
        filter: &Filter,
        stored: StoredMessage<'a>,
    ) -> Result<Option<EncodedMessage<'a>>, Error> {
        let StoredMessage { topic, at, bytes } = stored;
        let unreadable = |error: Malformed| stored.unreadable(error);
        let Filter::Sql(expression) = filter else {
            return filter.read_matching(bytes).map_err(unreadable);
        };
        let mut message = Message::decode(bytes.clone()).map_err(|it| unreadable(it.into()))?;
        if Retry::may_be_in(topic) {
            let first = message.topic.clone().unwrap_or_default();
            if let Ok(Some(retry)) = self.retry_of(topic, at.queue, at.offset)? {
                retry.add_to(&mut message, &first, topic).map_err(unreadable)?;
            }
            if topic.is_dead_letters() {
                message.system_properties.get_or_insert_default().dead_letter_queue =
                    Some(v2::DeadLetterQueue { topic: first.name, ..Default::default() });
            }
        }
        let wanted = expression.matches_map(&PropertyMap::new(&message, self.filter_cluster()));
        wanted.then(|| EncodedMessage::read(bytes)).transpose().map_err(unreadable)
    }
}
