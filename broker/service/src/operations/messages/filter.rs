//! Applies a filter to the properties that a message is delivered with.

use bytes::Bytes;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::encoded_message::with_classic_part;
use proto::remoting::properties;
use proto::{EncodedMessage, Filter};

use super::{MessageOps, retries::with_retry_properties, stored::StoredMessage};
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
        let read = || EncodedMessage::read(stored.bytes).map_err(|error| stored.unreadable(error));
        match filter {
            Filter::Tags(tags) => Ok(Some(read()?).filter(|message| tags.matches(message.tag()))),
            Filter::Sql(_) => self.matches(filter, stored)?.then(read).transpose(),
        }
    }

    pub(crate) fn matches(
        &self,
        filter: &Filter,
        stored: StoredMessage<'_>,
    ) -> Result<bool, Error> {
        self.as_filtered(stored, |message| filter.matches_stored(message, self.filter_cluster()))
    }

    /// Lets `inspect` see a stored message with the properties that an SQL filter sees.
    pub(crate) fn as_filtered<T>(
        &self,
        stored: StoredMessage<'_>,
        inspect: impl FnOnce(&BorrowedMessage<'_>) -> T,
    ) -> Result<T, Error> {
        if !Retry::may_be_in(stored.topic) {
            return Ok(inspect(&stored.borrow()?));
        }

        let bytes = self.with_origin(stored)?;
        Ok(inspect(&StoredMessage { bytes: &bytes, ..stored }.borrow()?))
    }

    /// A retry or a dead letter with the properties that say where it comes from.
    fn with_origin(&self, stored: StoredMessage<'_>) -> Result<Bytes, Error> {
        let StoredMessage { topic, at, bytes } = stored;
        let changed = match self.retry_of(topic, at.queue, at.offset)? {
            Ok(Some(retry)) => with_retry_properties(bytes, stored, &retry),
            _ if topic.is_dead_letters() => stored.borrow()?.topic().and_then(|first| {
                with_classic_part(bytes, |classic| {
                    let name = properties::RETRY_TOPIC.to_owned();
                    classic.properties.entry(name).or_insert(first.name);
                })
            }),
            _ => Ok(bytes.clone()),
        };
        changed.map_err(|error| stored.unreadable(error))
    }
}
