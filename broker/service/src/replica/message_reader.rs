//! Reads the stored messages of a response from the log, several at a time, or from cached blocks.

use std::sync::Arc;

use bytes::Bytes;
use commitlog::{CheckedRange, ReadMode};
use proto::{Topic, encoded_message::borrowed::BorrowedMessage};

use super::error::{Error, store};
use super::response_size::ResponseSize;
use super::view::log::View;
use crate::machine::QueueEntry;
use crate::machine::{Checksum, MessageRef};
use crate::tier::Block;

/// Maximum messages read at a time. A response that ends early wastes fewer than these.
const BATCH_MESSAGES: usize = 32;
/// Maximum bytes read at a time, unless one message is larger.
const BATCH_BYTES: u64 = 256 << 10;

/// A cursor over messages of one topic.
#[derive(Debug)]
pub(crate) struct MessageReader<'a> {
    view: &'a View,
    topic: &'a Topic,
    messages: Vec<MessageRef>,
    checksums: Vec<Checksum>,
    /// The index of the next message.
    next: usize,
    /// The bytes of the next messages, as far as they have been read.
    ready: std::vec::IntoIter<Bytes>,
    /// The block of the last offloaded message.
    block: Option<Arc<Block>>,
}

impl<'a> MessageReader<'a> {
    pub(crate) fn new(
        view: &'a View,
        topic: &'a Topic,
        messages: impl IntoIterator<Item = MessageRef>,
    ) -> Result<Self, Error> {
        let messages: Vec<_> = messages.into_iter().collect();
        let checksums = view.read(|state| state.checksums(topic, &messages));
        let checksums = checksums.map_err(|error| store(&error))?;
        Ok(Self {
            view,
            topic,
            messages,
            checksums,
            next: 0,
            ready: Default::default(),
            block: None,
        })
    }

    /// The next message, verified; call it once for each. `None` if it is no longer retained, or
    /// the response has reached a limit. That includes needing the disk on a request thread.
    pub(crate) fn read_next(&mut self, size: &mut ResponseSize) -> Result<Option<Bytes>, Error> {
        let index = self.next;
        self.next += 1;
        if size.reached().is_some() {
            return Ok(None);
        }
        if let Some(bytes) = self.ready.next() {
            return Ok(Some(bytes));
        }
        let MessageRef { queue, offset, position, len } = self.messages[index];
        if position >= QueueEntry::OFFLOADED {
            return self.view.read_offloaded(self.topic, queue, offset, &mut self.block);
        }
        if self.checksums[index].is_some() {
            let ranges = self.ranges_from(index);
            let batch = &self.messages[index..index + ranges.len()];
            match self.view.log.ranges(&ranges, size.read_mode()) {
                Ok(Some(found)) => {
                    self.ready = found.into_iter();
                    return Ok(self.ready.next());
                }
                Ok(None) => {}
                // One of them has expired or was relocated: `read_by_entry` looks it up again.
                Err(_) if batch.iter().any(|message| self.view.is_gone(message.position)) => {}
                Err(error) => return Err(Error::unreadable(position, len, &error)),
            }
        }
        if size.read_mode() == ReadMode::CachedOnly {
            size.needs_disk();
            return Ok(None);
        }
        self.view.read_by_entry(self.topic, self.messages[index])
    }

    /// The next batch, which ends before a message without a checksum.
    fn ranges_from(&self, index: usize) -> Vec<CheckedRange> {
        let rest = self.messages[index..].iter().zip(&self.checksums[index..]).take(BATCH_MESSAGES);
        let mut ranges = Vec::with_capacity(rest.len());
        let mut bytes = 0;
        for (message, checksum) in rest {
            bytes += u64::from(message.len);
            let fits = ranges.is_empty() || bytes <= BATCH_BYTES;
            let Some(checksum) = checksum.filter(|_| fits) else { break };
            ranges.push(CheckedRange::new(message.position, message.len, checksum.get()));
        }
        ranges
    }
}

impl View {
    /// Reads an encoded message, following it if it was relocated or offloaded since it was last
    /// seen. `None` if it is no longer retained.
    pub(crate) fn read_message(
        &self,
        topic: &Topic,
        message: MessageRef,
    ) -> Result<Option<Bytes>, Error> {
        MessageReader::new(self, topic, [message])?.read_next(&mut ResponseSize::unlimited())
    }

    /// Like [`Self::read_message`], verified by the checksums of the surrounding log entries.
    fn read_by_entry(&self, topic: &Topic, message: MessageRef) -> Result<Option<Bytes>, Error> {
        let MessageRef { queue, offset, position, len } = message;
        let failed = match self.read_bytes(position, len) {
            Ok(message) => return Ok(Some(message)),
            Err(error) => error,
        };
        match self.queue_entry(topic, queue, offset)? {
            None => Ok(None),
            Some(now) if self.is_lost(now.position) => Ok(None),
            Some(now) if now.position >= QueueEntry::OFFLOADED => {
                self.read_offloaded(topic, queue, offset, &mut None)
            }
            Some(now) if now.position != position => {
                self.read_bytes(now.position, now.len).map(Some)
            }
            Some(_) => Err(failed),
        }
    }

    /// Lets `inspect` see messages, omitting those that have expired. Each comes with the place
    /// where it was seen. A lost message is empty.
    pub(crate) fn inspect_retained<'a, T>(
        &'a self,
        topic: &'a Topic,
        messages: &[MessageRef],
        inspect: impl Fn(MessageRef, &BorrowedMessage<'_>) -> T,
    ) -> Result<impl Iterator<Item = Result<T, Error>>, Error> {
        let mut reader = MessageReader::new(self, topic, messages.iter().copied())?;
        Ok(messages.iter().filter_map(move |&at| {
            let MessageRef { position, len, .. } = at;
            let stored = reader.read_next(&mut ResponseSize::unlimited()).transpose();
            let stored = stored.or_else(|| self.is_lost(position).then_some(Ok(Bytes::new())))?;
            Some(stored.and_then(|bytes| match BorrowedMessage::read(&bytes) {
                Ok(message) => Ok(inspect(at, &message)),
                Err(error) => Err(Error::unreadable(position, len, &error)),
            }))
        }))
    }
}
