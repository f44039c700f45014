//! Feeds arbitrary bytes to the decoding and validation of gRPC requests, and to decompression. The
//! first byte chooses what the rest is read as.
#![no_main]

#[allow(dead_code, reason = "the gateway uses the rest")]
#[path = "../../gateway/core/src/remoting/compression/mod.rs"]
mod compression;

use std::fmt::{Debug, Display};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

use bytes::Bytes;
use compression::Compression;
use libfuzzer_sys::fuzz_target;
use prost::Message;
use proto::message::{self, Rules};
use proto::remoting::record::{self, Delivery};
use proto::{
    ConsumerGroup, EncodedMessage, Filter, QueueId, QueueOffset, RecallHandle, ReceiptHandle,
    Timestamp, Topic, TransactionId, classic, clock, lite::LiteTopic, v2,
};

const NOW: Timestamp = Timestamp(1_700_000_000_000);
const HOST: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 10911);
const DELIVERY: Delivery<'_> = Delivery { ticket: 1, store_host: HOST, cluster: "c", half: false };
const FORMATS: [Compression; 4] =
    [Compression::Zlib, Compression::Lz4, Compression::Zstd, Compression::Gzip];
/// Decompression ends here, to keep executions short.
const OUTPUT_BYTES: usize = 512 << 10;

fuzz_target!(|input: &[u8]| {
    let [kind, variant, bytes @ ..] = input else { return };
    let format = FORMATS[usize::from(variant % 4)];
    match kind % 8 {
        0 => request(*variant, bytes),
        1 => decoded(bytes, |request| send(&request)),
        // Repeated fields merge, so the input changes a valid message.
        2 => {
            let messages = vec![[&valid_message()[..], bytes].concat().into()];
            send(&v2::SendMessageRequest { messages });
        }
        3 => filter(Some(&v2::FilterExpression {
            r#type: i32::from(variant % 3),
            expression: String::from_utf8_lossy(bytes).into_owned(),
        })),
        4 => handles(bytes),
        5 => body(format, bytes),
        6 => body(format, &[header(format, *variant), bytes.to_vec()].concat()),
        _ => round_trip(format, *variant, bytes),
    }
});

fn decoded<M: Message + Default>(bytes: &[u8], check: impl FnOnce(M)) {
    M::decode(bytes).map(check).unwrap_or_default();
}

/// The requests of the messaging service but SendMessage, with the fields that servers parse.
fn request(rpc: u8, bytes: &[u8]) {
    match rpc % 15 {
        0 => decoded(bytes, |request: v2::QueryRouteRequest| names(None, request.topic)),
        1 => decoded(bytes, |request: v2::HeartbeatRequest| names(request.group, None)),
        2 => decoded(bytes, |request: v2::QueryAssignmentRequest| {
            names(request.group, request.topic)
        }),
        3 => decoded(bytes, |request: v2::ReceiveMessageRequest| {
            queue(request.group, request.message_queue);
            filter(request.filter_expression.as_ref());
            duration(request.invisible_duration);
            duration(request.long_polling_timeout);
        }),
        4 => decoded(bytes, |request: v2::AckMessageRequest| {
            names(request.group, request.topic);
            request.entries.iter().for_each(|entry| text::<ReceiptHandle>(&entry.receipt_handle));
        }),
        5 => decoded(bytes, |request: v2::ForwardMessageToDeadLetterQueueRequest| {
            names(request.group, request.topic);
            text::<ReceiptHandle>(&request.receipt_handle);
        }),
        6 => decoded(bytes, |request: v2::PullMessageRequest| {
            queue(request.group, request.message_queue);
            filter(request.filter_expression.as_ref());
            duration(request.long_polling_timeout);
            assert_eq!(QueueOffset::try_from(request.offset).is_ok(), request.offset >= 0);
        }),
        7 => decoded(bytes, |request: v2::UpdateOffsetRequest| {
            queue(request.group, request.message_queue)
        }),
        8 => decoded(bytes, |request: v2::GetOffsetRequest| {
            queue(request.group, request.message_queue)
        }),
        9 => decoded(bytes, |request: v2::QueryOffsetRequest| {
            queue(None, request.message_queue);
            let time = Timestamp::from(&request.timestamp.unwrap_or_default());
            assert_eq!(Timestamp::from(&prost_types::Timestamp::from(time)), time);
        }),
        10 => decoded(bytes, |request: v2::EndTransactionRequest| {
            names(None, request.topic);
            text::<TransactionId>(&request.transaction_id);
        }),
        11 => decoded(bytes, |request: v2::ChangeInvisibleDurationRequest| {
            names(request.group, request.topic);
            text::<ReceiptHandle>(&request.receipt_handle);
            duration(request.invisible_duration);
        }),
        12 => decoded(bytes, |request: v2::RecallMessageRequest| {
            names(None, request.topic);
            text::<RecallHandle>(&request.recall_handle);
        }),
        13 => decoded(bytes, |request: v2::SyncLiteSubscriptionRequest| {
            names(request.group, request.topic);
            for name in &request.lite_topic_set {
                assert!(name.parse::<LiteTopic>().ok().is_none_or(|lite| lite.as_str() == name));
            }
        }),
        _ => decoded(bytes, settings),
    }
}

fn settings(command: v2::TelemetryCommand) {
    let Some(v2::telemetry_command::Command::Settings(settings)) = command.command else { return };
    duration(settings.request_timeout);
    match settings.pub_sub {
        Some(v2::settings::PubSub::Publishing(it)) => {
            it.topics.into_iter().for_each(|topic| names(None, Some(topic)));
        }
        Some(v2::settings::PubSub::Subscription(it)) => {
            for entry in it.subscriptions {
                names(it.group.clone(), entry.topic);
                filter(entry.expression.as_ref());
            }
        }
        None => {}
    }
}

/// An accepted name is the same in a response, and in the log, which stores its text.
fn names(group: Option<v2::Resource>, topic: Option<v2::Resource>) {
    if let Ok(group) = ConsumerGroup::from_resource(group.as_ref()) {
        assert_eq!(ConsumerGroup::from_resource(Some(&group.to_resource())).as_ref(), Ok(&group));
        assert_eq!(group.as_str().parse().as_ref(), Ok(&group));
    }
    if let Ok(topic) = Topic::from_resource(topic.as_ref()) {
        assert_eq!(Topic::from_resource(Some(&topic.to_resource())).as_ref(), Ok(&topic));
        assert_eq!(topic.as_str().parse().as_ref(), Ok(&topic));
    }
}

fn queue(group: Option<v2::Resource>, queue: Option<v2::MessageQueue>) {
    let queue = queue.unwrap_or_default();
    assert_eq!(QueueId::try_from(queue.id).is_ok(), queue.id >= 0);
    names(group, queue.topic);
}

fn duration(wire: Option<prost_types::Duration>) {
    if let Some(duration) = wire.as_ref().and_then(clock::duration) {
        assert_eq!(clock::duration(&clock::to_wire(duration)), Some(duration));
        assert!(NOW.plus(duration) >= NOW);
    }
}

/// An accepted text reads the same after it is printed.
fn text<T: FromStr + Display + PartialEq + Debug>(text: &str) {
    if let Ok(value) = text.parse::<T>() {
        assert_eq!(value.to_string().parse::<T>().ok(), Some(value));
    }
}

/// Adds the checksum and the Base64 of a handle, which mutations rarely preserve.
fn handles(bytes: &[u8]) {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    let handle = URL_SAFE_NO_PAD.encode([bytes, &crc32fast::hash(bytes).to_be_bytes()].concat());
    text::<ReceiptHandle>(&handle);
    text::<RecallHandle>(&handle);
    text::<TransactionId>(&handle);
}

fn valid_message() -> Bytes {
    let tag = Some("a".to_owned());
    let system = v2::SystemProperties { message_id: "ID".into(), tag, ..Default::default() };
    let message = v2::Message {
        topic: Some(v2::Resource { name: "orders".into(), ..Default::default() }),
        user_properties: [("a".to_owned(), "1".to_owned())].into(),
        system_properties: Some(Box::new(system)),
        body: "body".into(),
    };
    message.encode_to_vec().into()
}

/// An accepted filter can be applied, and selects the same after it is printed.
fn filter(wire: Option<&v2::FilterExpression>) {
    let Ok(filter) = Filter::from_expression(wire) else { return };
    let encoded = valid_message();
    let message = proto::encoded_message::borrowed::BorrowedMessage::read(&encoded);
    let message = message.expect("the message is valid");
    let matches = |filter: &Filter| filter.matches_stored(&message, "");
    let r#type = wire.map_or(0, |wire| wire.r#type);
    let printed = v2::FilterExpression { r#type, expression: filter.to_string() };
    let printed = Filter::from_expression(Some(&printed)).expect("it can be read again");
    assert_eq!(matches(&printed), matches(&filter));
}

/// An accepted message can be delivered over both protocols, with its body and id.
fn send(request: &v2::SendMessageRequest) {
    let Ok(messages) = message::decode(request) else { return };
    let Ok(topic) = message::check_all(&messages, &Rules::default(), NOW) else { return };
    for (sent, stored) in messages.iter().zip(&request.messages) {
        let _may_be_none = message::delivery_time(sent);
        let read = EncodedMessage::read(stored).expect("the broker can read it");
        let _may_be_zero = read.classic_compression();
        let known = v2::SystemProperties { queue_offset: Some(1), ..Default::default() };
        let delivered = read.with(&topic, known).expect("it can be delivered");
        let got = v2::Message::decode(delivered.clone()).expect("gRPC clients can read it");
        let id = |message: &v2::Message| {
            message.system_properties.as_ref().map(|system| system.message_id.clone())
        };
        assert_eq!((&got.body, id(&got)), (&sent.body, id(sent)));
        assert_eq!(got.user_properties, sent.user_properties);
        assert_eq!(message::message_type(&got), message::message_type(sent));
        let classic = classic::Message::decode(delivered).expect("an access point can read it");
        record::write(&classic, DELIVERY, &mut Vec::new()).expect("it has a record");
    }
}

fn decompress(format: Compression, body: &[u8]) -> Option<Vec<u8>> {
    let mut counted = 0;
    let plain = format.decompress(body, &mut |bytes| {
        counted += bytes;
        counted <= OUTPUT_BYTES
    })?;
    assert_eq!(plain.len(), counted);
    Some(plain)
}

/// An accepted body ends exactly where its input does.
fn body(format: Compression, body: &[u8]) {
    let Some(plain) = decompress(format, body) else { return };
    assert_eq!(decompress(format, &body[..body.len() - 1]), None);
    assert_eq!(decompress(format, &[body, &[0]].concat()), None);
    if format != Compression::Zlib && 2 * plain.len() <= OUTPUT_BYTES {
        assert_eq!(decompress(format, &body.repeat(2)), Some(plain.repeat(2)));
    }
    if format == Compression::Lz4 {
        // That decoder ends at the first empty block, and refuses skippable frames.
        let mut first = Vec::new();
        let _may_fail = lz4_flex::frame::FrameDecoder::new(body).read_to_end(&mut first);
        assert!(plain.starts_with(&first));
    }
}

/// A valid header, so that the input is read as blocks.
fn header(format: Compression, variant: u8) -> Vec<u8> {
    match format {
        Compression::Zlib => vec![0x78, 0x9C],
        Compression::Gzip => vec![0x1F, 0x8B, 8, variant >> 2 & 0x1F, 0, 0, 0, 0, 0, 0],
        Compression::Zstd => vec![0x28, 0xB5, 0x2F, 0xFD, 0, variant],
        Compression::Lz4 => {
            let descriptor = [0x40 | variant & 0x34, 0x40];
            let checksum = twox_hash::XxHash32::oneshot(0, &descriptor).to_le_bytes()[1];
            [&[0x04, 0x22, 0x4D, 0x18][..], &descriptor, &[checksum]].concat()
        }
    }
}

/// A compressed input is restored. It is then read with one byte changed.
fn round_trip(format: Compression, variant: u8, plain: &[u8]) {
    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};
    let [at, change, plain @ ..] = plain else { return };
    let mut packed = Vec::new();
    let level = flate2::Compression::fast();
    match format {
        Compression::Zlib => {
            flate2::read::ZlibEncoder::new(plain, level).read_to_end(&mut packed).unwrap();
        }
        Compression::Gzip => {
            flate2::read::GzEncoder::new(plain, level).read_to_end(&mut packed).unwrap();
        }
        Compression::Zstd => packed = compress_to_vec(plain, CompressionLevel::Fastest),
        Compression::Lz4 => {
            let mode = if variant & 4 == 0 { BlockMode::Linked } else { BlockMode::Independent };
            let info = FrameInfo::new().block_mode(mode).content_checksum(variant & 8 == 0);
            let mut encoder = FrameEncoder::with_frame_info(info, &mut packed);
            for block in plain.chunks(1 + usize::from(variant)) {
                encoder.write_all(block).and_then(|()| encoder.flush()).unwrap();
            }
            encoder.finish().unwrap();
        }
    }
    assert_eq!(decompress(format, &packed).as_deref(), Some(plain));
    let at = usize::from(*at) % packed.len();
    packed[at] ^= change;
    body(format, &packed);
}
