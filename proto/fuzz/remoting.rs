//! Feeds arbitrary bytes to the remoting codec. The first byte chooses what the rest is read as.
#![no_main]

use std::net::{Ipv4Addr, SocketAddr};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use prost::Message as _;
use proto::remoting::record::{self, Delivery};
use proto::remoting::send::Envelope;
use proto::remoting::{Frame, HEADER_BYTES, json, properties};
use proto::{EncodedMessage, Timestamp, classic::Message, v2};

const HOST: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 10911);
const DELIVERY: Delivery<'_> = Delivery { ticket: 1, store_host: HOST, cluster: "c", half: false };
/// Where the length of the body is in a record with IPv4 hosts.
const BODY_LENGTH_AT: usize = 84;

fuzz_target!(|input: &[u8]| {
    let Some((&kind, bytes)) = input.split_first() else { return };
    match kind % 7 {
        0 => stream(bytes, 1 + usize::from(kind)),
        1 => header(0, bytes),
        2 => header(1, bytes),
        3 => {
            let sent = envelope(kind).message(0, &String::from_utf8_lossy(bytes), "body".into());
            sent.iter().for_each(store_and_deliver);
        }
        4 => {
            let sent = envelope(kind).batch(Bytes::copy_from_slice(bytes));
            sent.iter().flatten().for_each(store_and_deliver);
        }
        5 => {
            let _may_be_malformed = json::parse::<Vec<json::MessageQueue>>(bytes);
        }
        // A gRPC producer chooses every field of a stored message.
        _ => {
            if let Ok(message) = Message::decode(bytes) {
                let _may_be_malformed = record::write(&message, DELIVERY, &mut Vec::new());
            }
        }
    }
});

/// The frames before the first error, and whether there is one.
fn frames(bytes: &[u8], chunk: usize) -> (Vec<Frame>, bool) {
    let mut input = BytesMut::new();
    let mut frames = Vec::new();
    for chunk in bytes.chunks(chunk) {
        input.extend_from_slice(chunk);
        while let Some(frame) = Frame::decode(&mut input).transpose() {
            let Ok(frame) = frame else { return (frames, true) };
            frames.push(frame);
        }
    }
    (frames, false)
}

/// Chunking does not affect decoding, and a decoded frame can be encoded again.
fn stream(bytes: &[u8], chunk: usize) {
    let read = frames(bytes, usize::MAX);
    assert_eq!(frames(bytes, chunk), read);
    for frame in read.0 {
        // Escapes and replacement characters may take a header over its limit.
        let Ok(head) = frame.encode_head() else { continue };
        if head.len() > HEADER_BYTES {
            continue;
        }
        assert_eq!(frames(&[&head[..], &frame.body].concat(), usize::MAX), (vec![frame], false));
    }
}

/// Prepends correct lengths, which mutations rarely preserve.
fn header(serialization: u32, bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).expect("inputs are short");
    let mut frame = Vec::new();
    frame.put_u32(4 + length);
    frame.put_u32(serialization << 24 | length);
    frame.put_slice(bytes);
    stream(&frame, 7);
}

fn envelope(kind: u8) -> Envelope {
    Envelope {
        topic: if kind < 128 { "orders" } else { "%RETRY%billing" }.parse().expect("a topic"),
        sys_flag: kind.into(),
        reconsume_times: 0,
        born: Timestamp(1),
        born_host: HOST,
        now: Timestamp(1_700_000_000_000),
        nonce: u128::MAX,
    }
}

/// An accepted send survives the log, and its record has the right lengths, body and id.
fn store_and_deliver(sent: &Message) {
    let stored = sent.encode_to_vec();
    assert_eq!(Message::decode(&stored[..]).as_ref(), Ok(sent));
    v2::Message::decode(&stored[..]).expect("gRPC clients can read it");
    EncodedMessage::read(&stored).expect("the broker can read it");

    let mut out = Vec::new();
    record::write(sent, DELIVERY, &mut out).expect("it has a record");
    assert_eq!((&out[..]).get_u32() as usize, out.len());
    let mut rest = &out[BODY_LENGTH_AT..];
    let length = rest.get_u32() as usize;
    assert_eq!(rest.copy_to_bytes(length), sent.body);
    let length = rest.get_u8().into();
    rest.advance(length);
    assert_eq!(usize::try_from(rest.get_i16()), Ok(rest.len()));
    let text = str::from_utf8(rest).expect("properties are UTF-8");
    let id = properties::parse(text).filter(|(name, _)| *name == properties::UNIQ_KEY).last();
    let expected = sent.system_properties.as_ref().map(|system| system.message_id.as_str());
    assert_eq!(id.map(|(_, id)| id), expected);
}
