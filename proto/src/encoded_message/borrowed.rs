//! Reads the fields of an encoded message in place, without allocating.

use std::{ops::Range, str::from_utf8};

use prost::{Message as _, encoding::decode_varint};

use super::{Field, Malformed, enum_value, field, system};
use crate::{QueueId, QueueOffset, Timestamp, v2};

/// Fields of [`crate::classic::Classic`].
mod classic {
    pub(super) const FLAG: u32 = 1;
    pub(super) const COMPRESSION: u32 = 2;
    pub(super) const RECONSUME_TIMES: u32 = 3;
    pub(super) const PROPERTIES: u32 = 4;
}

/// The fields that pulls, filters and queries need of an encoded [`crate::classic::Message`]. Texts
/// were validated when the message was sent, and stay bytes.
#[derive(Debug, Default)]
pub struct BorrowedMessage<'a> {
    encoded: &'a [u8],
    body: &'a [u8],
    tag: &'a str,
    body_encoding: i32,
    /// Each of these three spans all occurrences of its field in `encoded`.
    user_span: Range<usize>,
    system_span: Range<usize>,
    classic_span: Range<usize>,
    has_keys: bool,
    topic: &'a [u8],
    dead_letter_queue: &'a [u8],
    queue: u32,
    offset: u64,
    stored: prost_types::Timestamp,
    pub(crate) message_id: &'a [u8],
    pub(crate) message_group: &'a [u8],
    pub(crate) lite_topic: &'a [u8],
    pub(crate) trace_context: &'a [u8],
    /// The encoded timestamp.
    pub(crate) delivery_time: &'a [u8],
    pub(crate) priority: Option<i32>,
    pub(crate) is_transactional: bool,
    pub(crate) born: Option<prost_types::Timestamp>,
    pub(crate) born_host: &'a [u8],
    pub(crate) flag: i32,
    pub(crate) compression: i32,
    pub(crate) reconsume_times: i32,
}

impl<'a> BorrowedMessage<'a> {
    /// # Errors
    /// The bytes are not a valid message. Not every malformed message is detected.
    pub fn read(encoded: &'a [u8]) -> Result<Self, Malformed> {
        let mut message = Self { encoded, ..Self::default() };
        let mut rest = encoded;
        while let Some(Field { number, value, encoded: whole }) = Field::next(&mut rest)? {
            let end = encoded.len() - rest.len();
            let place = end - whole.len()..end;
            match number {
                field::TOPIC => message.topic = value,
                field::USER_PROPERTIES => extend(&mut message.user_span, place),
                field::SYSTEM_PROPERTIES => {
                    extend(&mut message.system_span, place);
                    message.read_system(value)?;
                }
                field::BODY => message.body = value,
                field::CLASSIC => {
                    extend(&mut message.classic_span, place);
                    message.read_classic(value)?;
                }
                _ => {}
            }
        }
        Ok(message)
    }

    fn read_system(&mut self, mut rest: &'a [u8]) -> Result<(), Malformed> {
        while let Some(Field { number, mut value, .. }) = Field::next(&mut rest)? {
            match number {
                system::TAG => self.tag = from_utf8(value).map_err(|_| Malformed)?,
                system::KEYS => self.has_keys = true,
                system::MESSAGE_ID => self.message_id = value,
                system::BODY_ENCODING => self.body_encoding = enum_value(value)?,
                system::MESSAGE_TYPE => {
                    self.is_transactional =
                        enum_value(value)? == i32::from(v2::MessageType::Transaction);
                }
                system::BORN_TIMESTAMP => self.born.get_or_insert_default().merge(value)?,
                system::BORN_HOST => self.born_host = value,
                system::STORE_TIMESTAMP => self.stored.merge(value)?,
                system::DELIVERY_TIMESTAMP => self.delivery_time = value,
                system::QUEUE_ID => self.queue = enum_value(value)?.cast_unsigned(),
                system::QUEUE_OFFSET => self.offset = decode_varint(&mut value)?,
                system::MESSAGE_GROUP => self.message_group = value,
                system::TRACE_CONTEXT => self.trace_context = value,
                system::DEAD_LETTER_QUEUE => self.dead_letter_queue = value,
                system::LITE_TOPIC => self.lite_topic = value,
                system::PRIORITY => self.priority = Some(enum_value(value)?),
                _ => {}
            }
        }
        Ok(())
    }

    fn read_classic(&mut self, mut rest: &[u8]) -> Result<(), Malformed> {
        while let Some(Field { number, value, .. }) = Field::next(&mut rest)? {
            match number {
                classic::FLAG => self.flag = enum_value(value)?,
                classic::COMPRESSION => self.compression = enum_value(value)?,
                classic::RECONSUME_TIMES => self.reconsume_times = enum_value(value)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// The body, which may be compressed.
    pub fn body(&self) -> &'a [u8] {
        self.body
    }

    /// The tag; `None` if it is empty.
    pub fn tag(&self) -> Option<&'a str> {
        (!self.tag.is_empty()).then_some(self.tag)
    }

    pub fn message_id(&self) -> &'a [u8] {
        self.message_id
    }

    /// Empty if it has none.
    pub fn message_group(&self) -> &'a [u8] {
        self.message_group
    }

    /// The count that its producer sent.
    pub fn reconsume_times(&self) -> i32 {
        self.reconsume_times
    }

    /// The topic that it names.
    ///
    /// # Errors
    /// That field is malformed.
    pub fn topic(&self) -> Result<v2::Resource, Malformed> {
        Ok(v2::Resource::decode(self.topic)?)
    }

    /// Decodes the system properties alone.
    pub(crate) fn system_properties(&self) -> Result<v2::SystemProperties, Malformed> {
        let mut system = v2::SystemProperties::default();
        for part in self.parts(&self.system_span, field::SYSTEM_PROPERTIES) {
            system.merge(part)?;
        }
        Ok(system)
    }

    /// The first topic of a dead letter that is prepared for delivery; else empty.
    pub(crate) fn dead_letter_origin(&self) -> &'a [u8] {
        const TOPIC: u32 = 1;
        values(self.dead_letter_queue, TOPIC).last().unwrap_or_default()
    }

    /// Whether a producer of either protocol compressed the body.
    pub fn is_compressed(&self) -> bool {
        self.is_gzip() || self.compression != 0
    }

    pub(crate) fn is_gzip(&self) -> bool {
        self.body_encoding == i32::from(v2::Encoding::Gzip)
    }

    /// The queue, offset and store time of a message that a broker has prepared for delivery. In a
    /// stored message they are whatever the producer sent.
    pub fn location(&self) -> (QueueId, QueueOffset, Timestamp) {
        (QueueId(self.queue), QueueOffset(self.offset), (&self.stored).into())
    }

    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let span = if self.has_keys { &self.system_span } else { &(0..0) };
        self.parts(span, field::SYSTEM_PROPERTIES).flat_map(|part| values(part, system::KEYS))
    }

    pub(crate) fn user_properties(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        self.parts(&self.user_span, field::USER_PROPERTIES).map(map_entry)
    }

    /// Whether a classic producer sent it.
    pub(crate) fn is_classic(&self) -> bool {
        !self.classic_span.is_empty()
    }

    /// The properties whose names RocketMQ reserves.
    pub(crate) fn reserved_properties(
        &self,
    ) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let parts = self.parts(&self.classic_span, field::CLASSIC);
        parts.flat_map(|part| values(part, classic::PROPERTIES)).map(map_entry)
    }

    fn parts(&self, span: &Range<usize>, number: u32) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        values(&self.encoded[span.clone()], number)
    }
}

fn extend(span: &mut Range<usize>, field: Range<usize>) {
    let start = if span.end == 0 { field.start } else { span.start };
    *span = start..field.end;
}

fn fields(mut encoded: &[u8]) -> impl Iterator<Item = Field<'_>> {
    std::iter::from_fn(move || Field::next(&mut encoded).ok()?)
}

/// Each occurrence of a field.
fn values(encoded: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    fields(encoded).filter(move |field| field.number == number).map(|field| field.value)
}

fn map_entry(encoded: &[u8]) -> (&[u8], &[u8]) {
    fields(encoded).fold((&[], &[]), |(name, value), field| match field.number {
        1 => (field.value, value),
        2 => (name, field.value),
        _ => (name, value),
    })
}
