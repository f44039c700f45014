//! Turns the stored messages that a pull has found into the parts of its response.

use std::{iter::repeat, mem::take, net::SocketAddr};

use prost::Message as _;
use proto::encoded_message::borrowed::BorrowedMessage;
use proto::encoded_message::{Malformed, batch, with_classic_part};
use proto::remoting::record::transcoder::Transcoder;
use proto::remoting::record::{self, Delivery};
use proto::{Filter, QueueId, QueueOffset, classic};

use super::PullOps;
use crate::machine::{MessageRef, QueueEntry, Retry};
use crate::operations::messages::{Body, Interests, Packed, Pull, StoredMessage, WantedBy, signed};
use crate::replica::{Error, MessageReader, ResponseSize};

/// A batch ends once it has this many bytes, so that it fills about one HTTP/2 frame.
const BATCH_BYTES: usize = 60 << 10;
/// Room for the message with which a batch exceeds [`BATCH_BYTES`].
const BATCH_CAPACITY: usize = BATCH_BYTES + (4 << 10);

/// The parts of a pull's response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// A message each, for gRPC clients.
    Messages,
    /// Batches of stored messages, for our SDK. A message that delivery changes is a part of its
    /// own.
    Batches,
    /// A message each, for the access point of a classic client.
    ClassicMessages,
    /// One part, with the records for a classic client.
    Records { store_host: SocketAddr },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    Grpc,
}

impl Format {
    pub(crate) fn protocol(self) -> Protocol {
        match self {
            Self::Messages | Self::Batches => Protocol::Grpc,
            Self::ClassicMessages | Self::Records { .. } => Protocol::Classic,
        }
    }

    fn body(self) -> Body {
        match self.protocol() {
            Protocol::Grpc => Body::Decompressed,
            Protocol::Classic => Body::AsSent,
        }
    }
}

/// The messages of a response.
#[derive(Debug, Default)]
pub(crate) struct Output {
    pub(crate) parts: Vec<Packed>,
    /// The offset of each message, and the bytes of its body.
    pub(crate) messages: Vec<(QueueOffset, usize)>,
    /// The first entry that did not fit.
    pub(crate) cut: Option<QueueOffset>,
}

impl PullOps {
    /// Reads the matching messages of `entries`, up to the limits of a response.
    pub(super) fn write_output(
        &self,
        pull: &Pull,
        entries: &[QueueEntry],
        interests: Option<&Interests>,
        format: Format,
        size: &mut ResponseSize,
    ) -> Result<Output, Error> {
        let Pull { topic, queue, filter, .. } = pull;
        let cluster = &self.replica.effective_config().config.cluster;
        let mut writer =
            Writer::new(pull, &entries[..entries.len().min(pull.batch)], format, cluster);
        let (ticket, attempts) = self.view.read(|state| {
            let offsets = entries.iter().map(|entry| entry.offset);
            let attempts = match format.protocol() {
                Protocol::Classic => state.attempts_so_far(&pull.group, topic, *queue, offsets),
                Protocol::Grpc => Vec::new(),
            };
            (state.tickets(topic, *queue), attempts)
        });
        let is_wanted = |stored: StoredMessage<'_>| match interests {
            Some(interests) => {
                self.messages.wants_stored(interests, stored).map(|by| by == WantedBy::Reader)
            }
            None => Ok(true),
        };

        let wanted = entries.iter().map(|entry| MessageRef::new(*queue, entry));
        let mut reader = MessageReader::new(&self.view, topic, wanted)?;
        for (entry, attempts) in entries.iter().zip(attempts.into_iter().chain(repeat(0))) {
            let is_full = writer.output.messages.len() == pull.batch;
            if !is_full
                && let Some(stored) = reader.read_next(size)?
                && is_wanted(StoredMessage::new(topic, *queue, entry, &stored))?
                && (attempts > 0 || !writer.add_stored(entry, &stored, ticket(entry.offset), size))
                && let Some(packed) = self.messages.pack_stored(
                    StoredMessage::new(topic, *queue, entry, &stored),
                    entry.visible,
                    filter,
                    format.body(),
                    size,
                )?
            {
                let added = with_attempts(packed, attempts)
                    .and_then(|packed| writer.add_packed(entry, packed, ticket(entry.offset)));
                added.map_err(|error| Error::unreadable(entry.position, entry.len, &error))?;
            }
            if is_full || size.reached().is_some() {
                writer.output.cut = Some(entry.offset);
                break;
            }
        }
        writer.flush();
        Ok(writer.output)
    }
}

/// Raises a message's reconsume count to the attempts that its group has made.
fn with_attempts(packed: Packed, attempts: u32) -> Result<Packed, Malformed> {
    if attempts == 0 {
        return Ok(packed);
    }
    let bytes = with_classic_part(&packed.bytes, |classic| {
        classic.reconsume_times = signed(attempts).max(classic.reconsume_times);
    })?;
    Ok(Packed { bytes, ..packed })
}

struct Writer<'a> {
    format: Format,
    queue: QueueId,
    cluster: &'a str,
    /// The filter, if messages may be written straight from their stored bytes.
    direct: Option<&'a Filter>,
    /// For [`Format::Records`].
    transcoder: Option<Transcoder<'a>>,
    /// The records or the batch being written.
    buffer: Vec<u8>,
    /// Bytes of the bodies in `buffer`.
    buffered_bodies: usize,
    output: Output,
}

impl<'a> Writer<'a> {
    fn new(pull: &'a Pull, expected: &[QueueEntry], format: Format, cluster: &'a str) -> Self {
        let is_direct = matches!(format, Format::Batches | Format::Records { .. })
            && !Retry::may_be_in(&pull.topic);
        let direct = is_direct.then_some(&pull.filter);

        let mut transcoder = None;
        let mut buffer = Vec::new();
        if let Format::Records { store_host } = format {
            transcoder = Some(Transcoder::new(&pull.topic, store_host, cluster));
            buffer.reserve_exact(
                expected.iter().map(|entry| entry.len as usize + record::USUAL_OVERHEAD).sum(),
            );
        }

        let output = Output { messages: Vec::with_capacity(expected.len()), ..Output::default() };
        Self {
            format,
            queue: pull.queue,
            cluster,
            direct,
            transcoder,
            buffer,
            buffered_bodies: 0,
            output,
        }
    }

    /// Adds a message straight from its stored bytes, if it matches and fits. False if it must be
    /// prepared for delivery instead.
    fn add_stored(
        &mut self,
        entry: &QueueEntry,
        stored: &[u8],
        ticket: u64,
        size: &mut ResponseSize,
    ) -> bool {
        let Some(filter) = self.direct else { return false };
        let Ok(message) = BorrowedMessage::read(stored) else { return false };
        // Tags with equal hashes may still differ.
        if !filter.matches_stored(&message, self.cluster) {
            return true;
        }
        let start = self.buffer.len();
        if let Some(transcoder) = &mut self.transcoder {
            let location = (self.queue, entry.offset, entry.visible);
            if !transcoder.append(&message, location, ticket, &mut self.buffer) {
                return false;
            }
        } else if message.is_compressed() || stored.len() >= BATCH_BYTES {
            return false;
        } else {
            self.buffer.reserve_exact(BATCH_CAPACITY - start);
            batch::append(&mut self.buffer, entry.offset, entry.visible, stored);
        }
        if size.add_message(entry.len) {
            self.buffered(entry.offset, message.body().len());
        } else {
            self.buffer.truncate(start);
        }
        true
    }

    /// Adds a message that is prepared for delivery.
    fn add_packed(
        &mut self,
        entry: &QueueEntry,
        packed: Packed,
        ticket: u64,
    ) -> Result<(), Malformed> {
        if let Format::Records { store_host } = self.format
            && let Some(transcoder) = &mut self.transcoder
        {
            let location = (self.queue, entry.offset, entry.visible);
            let borrowed = BorrowedMessage::read(&packed.bytes)?;
            if !transcoder.append(&borrowed, location, ticket, &mut self.buffer) {
                let delivery = Delivery { ticket, store_host, cluster: self.cluster, half: false };
                let decoded = classic::Message::decode(packed.bytes)?;
                record::write(&decoded, delivery, &mut self.buffer)?;
            }
            self.buffered(entry.offset, packed.body);
        } else {
            self.flush();
            self.output.messages.push((entry.offset, packed.body));
            self.output.parts.push(packed);
        }
        Ok(())
    }

    /// Counts the message that was just written to the buffer.
    fn buffered(&mut self, offset: QueueOffset, body: usize) {
        self.output.messages.push((offset, body));
        self.buffered_bodies += body;
        if self.format == Format::Batches && self.buffer.len() >= BATCH_BYTES {
            self.flush();
        }
    }

    /// Makes the buffer a part.
    fn flush(&mut self) {
        if self.buffer.is_empty() {
            return;
        }
        if self.format == Format::Batches {
            batch::finish(&mut self.buffer);
        }
        // Limits on memory count the length of a part, not its capacity.
        if self.buffer.len() < self.buffer.capacity() / 2 {
            self.buffer.shrink_to_fit();
        }
        let bytes = take(&mut self.buffer).into();
        let body = take(&mut self.buffered_bodies);
        self.output.parts.push(Packed { bytes, body });
    }
}
