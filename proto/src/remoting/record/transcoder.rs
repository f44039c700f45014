//! Writes the records of a pull straight from encoded messages, without decoding them.

use std::{net::SocketAddr, str::from_utf8};

use super::{Record, UNKNOWN_HOST};
use crate::{
    QueueId, QueueOffset, Timestamp, Topic,
    encoded_message::borrowed::BorrowedMessage,
    remoting::{properties, topic_name},
};

/// Writes the same records as [`super::write`], for the messages of one topic.
#[derive(Debug)]
pub struct Transcoder<'a> {
    topic: &'a Topic,
    store_host: SocketAddr,
    /// The properties that every record has.
    constant: String,
    /// The last born host, as text and parsed.
    born_host: (Vec<u8>, SocketAddr),
    properties: Vec<u8>,
    keys: Vec<u8>,
}

impl<'a> Transcoder<'a> {
    pub fn new(topic: &'a Topic, store_host: SocketAddr, cluster: &str) -> Self {
        const USUAL_BYTES: usize = 256;
        let mut constant = String::with_capacity(USUAL_BYTES);
        properties::push(&mut constant, properties::CLUSTER, cluster);
        properties::push(&mut constant, properties::REGION, properties::DEFAULT_REGION);
        properties::push(&mut constant, properties::TRACE_ON, "true");
        let born_host = (Vec::new(), UNKNOWN_HOST);
        let properties = Vec::with_capacity(USUAL_BYTES);
        Self { topic, store_host, constant, born_host, properties, keys: Vec::new() }
    }

    /// Appends the record of a message with this queue, offset and store time. Returns false and
    /// appends nothing if the message must be decoded: it is a dead letter, has a GZIP body, or has
    /// properties that a record cannot hold.
    pub fn append(
        &mut self,
        message: &BorrowedMessage<'_>,
        (queue, offset, stored): (QueueId, QueueOffset, Timestamp),
        ticket: u64,
        out: &mut Vec<u8>,
    ) -> bool {
        if self.topic.is_dead_letters() || message.is_gzip() || !self.write_properties(message) {
            return false;
        }
        if self.born_host.0 != message.born_host {
            message.born_host.clone_into(&mut self.born_host.0);
            let parsed = from_utf8(message.born_host).ok().and_then(|text| text.parse().ok());
            self.born_host.1 = parsed.unwrap_or(UNKNOWN_HOST);
        }
        let record = Record {
            topic: topic_name(self.topic.as_str()),
            queue: queue.0.try_into().unwrap_or(i32::MAX),
            offset: offset.0.try_into().unwrap_or(i64::MAX),
            ticket,
            flag: message.flag,
            compression: message.compression,
            is_committed: message.is_transactional,
            born: (message.born.as_ref().map_or(stored, Timestamp::from), self.born_host.1),
            stored: (stored, self.store_host),
            reconsume_times: message.reconsume_times,
            body: message.body(),
            properties: &self.properties,
        };
        let start = out.len();
        record.write(out).inspect_err(|_| out.truncate(start)).is_ok()
    }

    /// Follows [`crate::remoting::PropertyMap`]. False if a property would be left out.
    fn write_properties(&mut self, message: &BorrowedMessage<'_>) -> bool {
        let Self { properties: text, keys, constant, .. } = self;
        text.clear();
        keys.clear();
        let mut has_own_keys = false;
        let mut own_cluster = None;
        let reserved = message.reserved_properties();
        let reserved = reserved.inspect(|(name, value)| {
            has_own_keys |= *name == properties::KEYS.as_bytes();
            if *name == properties::CLUSTER.as_bytes() {
                own_cluster = Some(*value);
            }
        });
        let mut stored = message.user_properties().chain(reserved);
        let has_stored = stored.all(|(name, value)| properties::push_bytes(text, name, value));
        drop(stored);
        for key in message.keys().filter(|_| !has_own_keys) {
            keys.extend_from_slice(key);
            keys.push(b' ');
        }
        keys.pop();
        let priority = message.priority.map(|priority| priority.to_string()).unwrap_or_default();
        let if_transactional = |value| if message.is_transactional { value } else { &[][..] };
        let derived = [
            (properties::UNIQ_KEY, message.message_id),
            (properties::TAGS, message.tag().unwrap_or_default().as_bytes()),
            (properties::KEYS, keys),
            (properties::SHARDING_KEY, message.message_group),
            (properties::LITE_TOPIC, message.lite_topic),
            (properties::PRIORITY, priority.as_bytes()),
            (properties::TRACE_CONTEXT, message.trace_context),
            (properties::TRANSACTION, if_transactional(&b"true"[..])),
            (properties::TRANSACTION_ID, if_transactional(message.message_id)),
        ];
        let has_derived = derived.iter().all(|(name, value)| {
            value.is_empty() || properties::push_bytes(text, name.as_bytes(), value)
        });
        text.extend_from_slice(constant.as_bytes());
        // Repeated, since a client keeps the later value.
        let has_cluster = own_cluster.is_none_or(|cluster| {
            properties::push_bytes(text, properties::CLUSTER.as_bytes(), cluster)
        });
        has_stored && has_derived && has_cluster && text.len() <= properties::RECORD_BYTES
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use proptest::{collection, option, prelude::*};
    use prost::Message as _;

    use super::*;
    use crate::{
        EncodedMessage,
        classic::{Classic, Message},
        remoting::record::{self, Delivery},
        v2,
    };

    const LOCATION: (QueueId, QueueOffset, Timestamp) = (QueueId(3), QueueOffset(9), Timestamp(77));
    const TEXT: &str = "[a-zé]{0,5}";

    fn map() -> impl Strategy<Value = HashMap<String, String>> {
        collection::hash_map("a|b|KEYS|TAGS|CLUSTER|REAL_TOPIC|TRACE_ON", "[a-zé]{1,5}", 0..4)
    }

    prop_compose! {
        fn message()(
            (tag, message_group, lite_topic, trace_context) in
                (option::of(TEXT), option::of(TEXT), option::of(TEXT), option::of(TEXT)),
            (keys, message_id, body) in (collection::vec(TEXT, 0..3), TEXT, TEXT),
            born_host in r"|host|10\.0\.0\.[12]:5|\[::1\]:6",
            (born, priority) in (option::of(0..1_u64 << 42), option::of(any::<i32>())),
            (message_type, queue_id) in (0..6, any::<i32>()),
            user_properties in map(),
            classic in option::of((any::<[i32; 3]>(), map())),
        ) -> Message {
            let system = v2::SystemProperties {
                tag, keys, message_id, message_type, born_host, queue_id, message_group, lite_topic,
                trace_context, priority,
                born_timestamp: born.map(|millis| Timestamp(millis).into()),
                ..Default::default()
            };
            let classic = classic.map(|([flag, compression, reconsume_times], properties)| {
                Classic { flag, compression, reconsume_times, properties }
            });
            let system_properties = Some(system);
            let body = body.into();
            Message { topic: None, user_properties, system_properties, body, classic }
        }
    }

    /// The bytes between a record's size and its topic, and its properties as a client reads them.
    fn parts(record: &[u8], topic: &Topic) -> (Vec<u8>, BTreeMap<String, String>) {
        assert_eq!(record[..4], u32::try_from(record.len()).unwrap().to_be_bytes());
        let name = topic_name(topic.as_str()).as_bytes();
        let at = record.windows(name.len()).position(|window| window == name).unwrap();
        let text = from_utf8(&record[at + name.len() + 2..]).unwrap();
        (
            record[4..at].to_vec(),
            properties::parse(text).map(|(n, v)| (n.into(), v.into())).collect(),
        )
    }

    proptest! {
        #[test]
        fn records_equal_those_of_decoded_messages(
            // Concatenated messages merge, which repeats fields and properties.
            messages in collection::vec(collection::vec(message(), 1..3), 1..4),
            topic in "ns%ORDERS|RMQ_TRACE_TOPIC|%RETRY%G{130}",
        ) {
            let topic = topic.parse().unwrap();
            let store_host = "10.0.0.9:1".parse().unwrap();
            let mut transcoder = Transcoder::new(&topic, store_host, "c");
            for merged in messages {
                let stored: Vec<u8> = merged.iter().flat_map(Message::encode_to_vec).collect();
                let location = v2::SystemProperties {
                    queue_id: 3,
                    queue_offset: Some(9),
                    store_timestamp: Some(LOCATION.2.into()),
                    ..Default::default()
                };
                let prepared = EncodedMessage::read(&stored).unwrap().with(&topic, location).unwrap();
                prop_assert_eq!(BorrowedMessage::read(&prepared).unwrap().location(), LOCATION);
                let delivery = Delivery { ticket: 6, store_host, cluster: "c", half: false };
                let mut expected = Vec::new();
                record::write(&Message::decode(&*prepared).unwrap(), delivery, &mut expected).unwrap();
                for encoded in [&*stored, &*prepared] {
                    let message = BorrowedMessage::read(encoded).unwrap();
                    let mut out = Vec::new();
                    prop_assert!(transcoder.append(&message, LOCATION, 6, &mut out));
                    prop_assert_eq!(parts(&out, &topic), parts(&expected, &topic));
                }
            }
        }
    }

    #[test]
    fn messages_that_must_be_decoded_are_declined() {
        let with = |name: &str, value: &str| Message {
            user_properties: [(name.into(), value.into())].into(),
            ..Message::default()
        };
        let gzip =
            v2::SystemProperties { body_encoding: v2::Encoding::Gzip.into(), ..Default::default() };
        for (topic, message) in [
            ("%DLQ%billing", Message::default()),
            ("orders", Message { system_properties: Some(gzip), ..Message::default() }),
            ("orders", with("a\u{1}", "b")),
            ("orders", with("a", "b\u{2}TAGS\u{1}c")),
            ("orders", with("a", &"b".repeat(properties::RECORD_BYTES - 10))),
        ] {
            let topic = topic.parse().unwrap();
            let encoded = message.encode_to_vec();
            let message = BorrowedMessage::read(&encoded).unwrap();
            let mut out = Vec::new();
            assert!(
                !Transcoder::new(&topic, UNKNOWN_HOST, "c").append(&message, LOCATION, 6, &mut out)
            );
            assert!(out.is_empty());
        }
    }
}
