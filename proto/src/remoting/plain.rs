//! Writes the stored form of a plain message straight from its request.
//!
//! A message is plain if its properties ask nothing of the broker: no delay, transaction, priority,
//! ordering key, retry or reply. [`Envelope::message`] converts every message, and gives the same
//! result for a plain one.

use std::{net::SocketAddr, ops::Range};

use bytes::Bytes;
use prost::encoding::{self, WireType, encode_key, encode_varint};

use super::send::{BatchItem, Envelope, split_batch};
use super::{PROPERTIES_BYTES, properties, retrying_group};
use crate::{MessageId, Topic, hop_rpc::PlainSummary, message, tag_hash};

/// A message with more properties or keys than this is not plain.
const MAX_PROPERTIES: usize = 24;
const MAX_KEYS: usize = 64;
/// Nor is one with a larger body: its cost is in its bytes.
const MAX_BODY_BYTES: usize = 128 << 10;

/// A valid plain message, and what the indexes need of it.
#[derive(Clone, Debug)]
pub struct PlainMessage {
    /// An encoded [`crate::classic::Message`].
    pub bytes: Bytes,
    pub body_len: usize,
    pub tag_hash: u64,
    pub key_hashes: Vec<u64>,
    /// That of its [`Envelope`].
    pub nonce: u128,
    id: Range<usize>,
}

impl PlainMessage {
    /// The id that the client gave the message.
    pub fn id(&self) -> &str {
        self.bytes.get(self.id.clone()).and_then(|id| str::from_utf8(id).ok()).unwrap_or_default()
    }

    pub fn summary(&self) -> PlainSummary {
        PlainSummary {
            body_bytes: self.body_len as u64,
            tag_hash: self.tag_hash,
            key_hashes: self.key_hashes.clone(),
            id_hash: tag_hash(self.id()),
        }
    }
}

/// Encodes the plain messages of one connection, and keeps the fields that repeat.
#[derive(Debug, Default)]
pub struct PlainEncoder {
    topic: Option<(Topic, Vec<u8>)>,
    born_host: Option<(SocketAddr, String)>,
}

impl PlainEncoder {
    /// The messages of a batch; `None` unless it has several, and all are plain and valid.
    pub fn encode_batch(&mut self, envelope: &Envelope, input: Bytes) -> Option<Vec<PlainMessage>> {
        let items = split_batch(input).ok().filter(|items| items.len() > 1)?;
        let encode = |BatchItem { flag, body, text }| {
            self.encode(envelope, flag, str::from_utf8(&text).ok()?, &body)
        };
        items.into_iter().map(encode).collect()
    }

    /// The message with this flag, property text and body; `None` unless it is plain and valid.
    pub fn encode(
        &mut self,
        envelope: &Envelope,
        flag: i32,
        text: &str,
        body: &[u8],
    ) -> Option<PlainMessage> {
        let is_large = text.len() > PROPERTIES_BYTES || body.len() > MAX_BODY_BYTES;
        if is_large || retrying_group(&envelope.topic).is_some() {
            return None;
        }
        let found = Properties::parse(text)?;
        let id = found.id?;
        let keys = || found.keys.into_iter().flat_map(|keys| keys.split(' '));
        if MessageId::check(id).is_err() || keys().any(str::is_empty) || keys().count() > MAX_KEYS {
            return None;
        }
        let topic = cached(&mut self.topic, &envelope.topic, |topic| {
            prost::Message::encode_to_vec(&topic.to_resource())
        });
        let born_host = cached(&mut self.born_host, &envelope.born_host, SocketAddr::to_string);

        let framing = 96 + 8 * found.user.len();
        let mut out = Vec::with_capacity(topic.len() + text.len() + body.len() + framing);
        put(&mut out, 1, topic);
        for (name, value) in &found.user {
            put_entry(&mut out, 2, name, value);
        }
        let mut after_id = 0;
        put_nested(&mut out, 3, |out| {
            found.tag.into_iter().for_each(|tag| put(out, 1, tag));
            keys().for_each(|key| put(out, 2, key));
            put(out, 3, id);
            let id_end = out.len();
            encoding::message::encode(7, &prost_types::Timestamp::from(envelope.born), out);
            put(out, 8, born_host);
            found.trace_context.into_iter().for_each(|context| put(out, 18, context));
            after_id = out.len() - id_end;
        });
        let id_end = out.len() - after_id;
        if !body.is_empty() {
            put(&mut out, 4, body);
        }
        put_nested(&mut out, 1000, |out| {
            let numbers = [(1, flag), (2, envelope.compression()), (3, envelope.reconsume_times)];
            for (field, number) in numbers.into_iter().filter(|(_, number)| *number != 0) {
                encoding::int32::encode(field, &number, out);
            }
            found.wait.into_iter().for_each(|wait| put_entry(out, 4, properties::WAIT, wait));
        });
        Some(PlainMessage {
            bytes: out.into(),
            body_len: body.len(),
            tag_hash: tag_hash(found.tag.unwrap_or_default()),
            key_hashes: keys().map(tag_hash).collect(),
            nonce: envelope.nonce,
            id: id_end - id.len()..id_end,
        })
    }
}

#[derive(Default)]
struct Properties<'a> {
    id: Option<&'a str>,
    tag: Option<&'a str>,
    keys: Option<&'a str>,
    trace_context: Option<&'a str>,
    wait: Option<&'a str>,
    user: Vec<(&'a str, &'a str)>,
}

impl<'a> Properties<'a> {
    /// `None` if a property repeats, or may mean something to the broker.
    fn parse(text: &'a str) -> Option<Self> {
        let mut found = Self::default();
        for (name, value) in properties::parse(text) {
            let slot = match name {
                properties::UNIQ_KEY => &mut found.id,
                properties::TAGS => &mut found.tag,
                properties::KEYS => &mut found.keys,
                properties::TRACE_CONTEXT => &mut found.trace_context,
                properties::WAIT => &mut found.wait,
                _ if name.starts_with('_')
                    || name.starts_with("INNER_")
                    || message::is_reserved(name)
                    || found.user.len() == MAX_PROPERTIES
                    || found.user.iter().any(|(known, _)| *known == name) =>
                {
                    return None;
                }
                _ => {
                    found.user.push((name, value));
                    continue;
                }
            };
            if slot.replace(value).is_some() {
                return None;
            }
        }
        Some(found)
    }
}

fn cached<'a, K: Clone + PartialEq, V>(
    slot: &'a mut Option<(K, V)>,
    key: &K,
    make: impl FnOnce(&K) -> V,
) -> &'a V {
    slot.take_if(|(known, _)| known != key);
    &slot.get_or_insert_with(|| (key.clone(), make(key))).1
}

fn put(out: &mut Vec<u8>, field: u32, value: impl AsRef<[u8]>) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(value.as_ref().len() as u64, out);
    out.extend_from_slice(value.as_ref());
}

fn put_entry(out: &mut Vec<u8>, field: u32, name: &str, value: &str) {
    put_nested(out, field, |out| {
        put(out, 1, name);
        put(out, 2, value);
    });
}

/// Writes a nested message, and then moves its length in front of it.
fn put_nested(out: &mut Vec<u8>, field: u32, content: impl FnOnce(&mut Vec<u8>)) {
    encode_key(field, WireType::LengthDelimited, out);
    let start = out.len();
    content(out);
    let length = out.len() - start;
    encode_varint(length as u64, out);
    out[start..].rotate_left(length);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use crate::{Timestamp, classic::Message, v2::MessageType};

    fn envelope(topic: &str, number: i32) -> Envelope {
        Envelope {
            topic: topic.parse().unwrap(),
            sys_flag: number,
            reconsume_times: number % 3,
            born: Timestamp(number.unsigned_abs().into()),
            born_host: ([10, 0, 0, number.to_be_bytes()[3]], 4000).into(),
            now: Timestamp(1),
            nonce: 7,
        }
    }

    #[test]
    fn what_the_java_client_sends_by_default_is_plain_and_has_the_same_bytes() {
        let text = "KEYS\x01a b\x02UNIQ_KEY\x01C0A8\x02WAIT\x01true\x02TAGS\x01t\x02colour\x01red";
        let mut encoder = PlainEncoder::default();
        for envelope in [envelope("orders", 0), envelope("ns%bills", 0x301)] {
            let plain = encoder.encode(&envelope, 5, text, b"body").unwrap();
            let general = envelope.message(5, text, "body".into()).unwrap();
            assert_eq!(plain.bytes, general.encode_to_vec());
        }
        assert!(encoder.encode(&envelope("%RETRY%g", 0), 0, text, b"body").is_none());
    }

    #[test]
    fn a_batch_is_plain_only_if_each_of_its_messages_is() {
        let batch = |texts: [&str; 2]| {
            let mut input = Vec::new();
            for (flag, text) in (1_i32..).zip(texts) {
                input.extend(
                    [0; 12].into_iter().chain(flag.to_be_bytes()).chain([0, 0, 0, 1, b'x']),
                );
                input.extend(u16::try_from(text.len()).unwrap().to_be_bytes());
                input.extend(text.bytes());
            }
            Bytes::from(input)
        };
        let envelope = envelope("orders", 0);
        let mut encoder = PlainEncoder::default();

        let input = batch(["UNIQ_KEY\x01A", "UNIQ_KEY\x01B\x02KEYS\x01k"]);
        let plain = encoder.encode_batch(&envelope, input.clone()).unwrap();
        let decoded = plain.into_iter().map(|plain| Message::decode(plain.bytes).unwrap());
        assert_eq!(Vec::from_iter(decoded), envelope.batch(input).unwrap());

        for other in ["", "UNIQ_KEY\x01B\x02DELAY\x011"] {
            assert!(encoder.encode_batch(&envelope, batch(["UNIQ_KEY\x01A", other])).is_none());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        #[test]
        fn a_plain_message_equals_the_converted_one(
            pairs in prop::collection::vec((
                "[a-c]|é|TAGS|KEYS|WAIT|TRACE_CONTEXT|(UNIQ_KEY|DELAY|TRAN_MSG|__SHARDINGKEY|_SYS_MSG_PRIORITY_|POP_CK|TIMER_DELAY_MS)",
                "true|1|[a é\x01]{0,6}|x{120,140}",
            ), 0..6),
            number: i32,
            body in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let pairs = pairs.iter().map(|(name, value)| [name, "\x01", value, "\x02"].concat());
            let text = pairs.collect::<String>() + "UNIQ_KEY\x01id";
            let envelope = envelope("orders", number);
            if let Some(plain) = PlainEncoder::default().encode(&envelope, number, &text, &body) {
                let general = envelope.message(number, &text, body.into()).unwrap();
                prop_assert_eq!(&Message::decode(plain.bytes.clone()).unwrap(), &general);
                prop_assert_eq!(plain.bytes.len(), general.encoded_len());
                let kind = message::message_type(&crate::v2::Message::decode(&*plain.bytes).unwrap());
                prop_assert_eq!(kind, MessageType::Normal);
                let system = general.system_properties.unwrap();
                prop_assert_eq!(plain.id(), &system.message_id);
                prop_assert_eq!(plain.tag_hash, tag_hash(system.tag()));
                prop_assert!(system.keys.iter().map(|key| tag_hash(key)).eq(plain.key_hashes));
            }
        }
    }
}
