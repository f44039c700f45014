use bytes::{BufMut, Bytes, BytesMut};
use proptest::prelude::*;
use prost::Message as _;

use super::{send::Envelope, *};
use crate::encoded_message::borrowed::BorrowedMessage;
use crate::{QueueId, QueueOffset, RecallHandle, Timestamp, classic, v2};

fn bytes_of(frame: &Frame) -> Vec<u8> {
    [&frame.encode_head().unwrap()[..], &frame.body].concat()
}

fn read_json(bytes: &[u8]) -> Result<Frame, InvalidFrame> {
    let mut header = Header::default();
    header.clear();
    header.read(Serialization::Json, bytes).map(|()| header.to_frame(Bytes::new()))
}

fn frames() -> impl Strategy<Value = Frame> {
    let serialization = prop::sample::select(vec![Serialization::Json, Serialization::Binary]);
    let fields = prop::collection::btree_map(".{0,8}", "(?s).{0,20}", 0..5);
    let numbers = any::<(i16, i16, i32, i32)>();
    (serialization, numbers, ".{0,20}", fields, any::<Vec<u8>>()).prop_map(
        |(serialization, (code, version, opaque, flag), remark, fields, body)| Frame {
            serialization,
            code: code.into(),
            language: "GO".to_owned(),
            version: version.into(),
            opaque,
            flag,
            remark,
            fields,
            body: body.into(),
        },
    )
}

fn envelope() -> Envelope {
    Envelope {
        topic: "orders".parse().unwrap(),
        sys_flag: 0x301,
        reconsume_times: 2,
        born: Timestamp(5),
        born_host: "10.0.0.1:258".parse().unwrap(),
        now: Timestamp(1000),
        nonce: 7,
    }
}

fn sent(text: &str) -> classic::Message {
    let text = text.replace('=', "\u{1}").replace(';', "\u{2}");
    envelope().message(9, &text, Bytes::from_static(b"hi")).unwrap()
}

proptest! {
    #[test]
    fn a_json_header_may_have_raw_control_characters_and_any_letter_case(
        value in "[a-z\u{1}\u{2}\t\n ,:{}']{1,40}",
        code in "[cC][oO]_?[dD][eE]",
        fields in "[eE]xt[-_]?[fF]ields",
    ) {
        let header = format!(r#"{{"{code}":"310","{fields}":{{"i":"{value}"}}}}"#);
        let expected = Frame { code: 310, language: "OTHER".to_owned(), ..Frame::default() };
        prop_assert_eq!(read_json(header.as_bytes()), Ok(expected.with("i", value)));
    }

    #[test]
    fn any_text_is_read_as_a_header_or_a_body_or_refused(
        text in r#"([{}\[\]:,"'\\x\x01 1L]|Code|extFields|isOn|Set){0,60}"#,
    ) {
        let header = read_json(text.as_bytes());
        let body = json::parse::<json::MessageQueue>(text.as_bytes());
        if header.is_ok() || body.is_ok() {
            prop_assert!(json::parse::<serde_json::Value>(text.as_bytes()).is_ok());
        }
    }

    #[test]
    fn frames_survive_any_split(frames in prop::collection::vec(frames(), 1..4), chunk in 1..64_usize) {
        let mut input = BytesMut::new();
        let mut read = Vec::new();
        for chunk in frames.iter().flat_map(bytes_of).collect::<Vec<_>>().chunks(chunk) {
            input.extend_from_slice(chunk);
            while let Some(frame) = Frame::decode(&mut input).unwrap() {
                read.push(frame);
            }
        }
        prop_assert_eq!((read, input.len()), (frames, 0));
    }

    #[test]
    fn a_corrupt_frame_is_refused_or_read_within_its_bytes(
        frame in frames(),
        flips in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4),
    ) {
        let mut input = BytesMut::from(&bytes_of(&frame)[..]);
        let length = input.len();
        for (at, byte) in flips {
            input[at.index(length)] = byte;
        }
        match Frame::decode(&mut input) {
            Ok(Some(frame)) => prop_assert!(frame.body.len() + 8 + input.len() <= length),
            Ok(None) | Err(_) => prop_assert_eq!(input.len(), length),
        }
    }

    #[test]
    fn a_batch_is_read_whole_or_refused(bodies in any::<Vec<Vec<u8>>>(), cut in 1..20_usize) {
        let mut batch = Vec::new();
        for body in &bodies {
            batch.put_bytes(0, 16);
            batch.put_u32(body.len().try_into().unwrap());
            batch.put_slice(body);
            batch.put_u16(0);
        }
        let batch = Bytes::from(batch);
        let messages = envelope().batch(batch.clone()).unwrap();
        prop_assert!(messages.iter().map(|message| &message.body).eq(&bodies));
        if let Some(length) = batch.len().checked_sub(cut) {
            prop_assert_eq!(envelope().batch(batch.slice(..length)), Err(send::InvalidSend::Truncated));
        }
    }

    #[test]
    fn a_ticket_finds_its_entry(
        topic in 0..100_000_u32, queue in 0..20_000_u32, offset in 0..1_u64 << 50, later in 1..1_u64 << 34,
    ) {
        let bits = Ticket::Entry(EntryTicket::new(topic, QueueId(queue), QueueOffset(offset))).to_bits();
        prop_assert!(i64::try_from(bits).is_ok());
        let Some(Ticket::Entry(ticket)) = Ticket::from_bits(bits) else { panic!("{bits}") };
        prop_assert!(ticket.topic_ids(100_000).any(|id| id == topic));
        prop_assert!(ticket.queues(20_000).any(|id| id.0 == queue));
        let end = QueueOffset(offset + later);
        prop_assert_eq!(ticket.offset(&(QueueOffset(0)..end)), Some(QueueOffset(offset)));
        prop_assert_eq!(ticket.offset(&(QueueOffset(offset + 1)..end)), None);
    }
}

#[test]
fn a_signature_covers_the_values_by_name_and_the_body() {
    let java = Frame::new(310).with("b", 2).with("a", 1).with("SecurityToken", "t").with_body("x");
    let java = java.with(signature::ACCESS_KEY, "ann").with(signature::SIGNATURE, "AQI=");
    assert_eq!(signature::code(&java), Some(vec![1, 2]));
    assert_eq!(signature::content(&java).concat(), b"annt12x");
    let go = Frame { language: "GO".to_owned(), ..java };
    assert_eq!(signature::content(&go).concat(), b"ann12x");
}

#[test]
fn sizes_are_refused_before_the_rest_arrives() {
    let decode = |bytes: &[u8]| Frame::decode(&mut BytesMut::from(bytes));
    assert_eq!(decode(&[1, 0, 0, 0]), Err(InvalidFrame::TooLarge(1 << 24)));
    assert_eq!(decode(&[0, 9, 0, 0, 0, 8, 0, 0]), Err(InvalidFrame::HeaderTooLarge(8 << 16)));
    assert_eq!(decode(&[0, 0, 0, 3]), Err(InvalidFrame::Truncated));
    assert_eq!(decode(&[0, 0, 0, 9, 0, 0, 0, 6]), Err(InvalidFrame::Truncated));
    assert_eq!(decode(&[0, 0, 0, 9, 2, 0, 0, 1]), Err(InvalidFrame::Serialization(2)));
}

#[test]
fn golden_headers() {
    let frame = Frame::new(17).with("a", "b").with_body("x");
    let binary = b"\0\0\0\x22\x01\0\0\x1d\0\x11\0\x01\xdf\0\0\0\x05\0\0\0\x01\0\0\0\0\0\0\0\x08\0\x01a\0\0\0\x01bx";
    assert_eq!(bytes_of(&frame.clone().responding_to(5, Serialization::Binary)), binary);
    let json = r#"{"code":17,"language":"JAVA","version":479,"opaque":5,"flag":1,"extFields":{"a":"b"},"serializeTypeCurrentRPC":"JSON"}x"#;
    assert_eq!(&bytes_of(&frame.responding_to(5, Serialization::Json))[8..], json.as_bytes());
}

#[test]
fn a_json_header_may_have_unquoted_values_and_nulls() {
    let read = read_json(br#"{"code":11,"language":9,"remark":null,"extFields":{"a":1,"b":null}}"#);
    let expected = Frame { code: 11, language: "GO".to_owned(), ..Frame::default() };
    assert_eq!(read, Ok(expected.with("a", 1)));
}

#[test]
fn a_sent_message_is_a_grpc_message() {
    let message = sent("UNIQ_KEY=AB;TAGS=t;KEYS=a b;WAIT=true;color=red;MIN_OFFSET=3");
    let read = v2::Message::decode(&message.encode_to_vec()[..]).unwrap();
    let system = read.system_properties.unwrap();
    assert_eq!((&*system.message_id, system.tag.as_deref()), ("AB", Some("t")));
    assert_eq!(system.keys, ["a", "b"]);
    assert_eq!(read.user_properties, [("color".to_owned(), "red".to_owned())].into());
    assert_eq!(message.classic.unwrap().properties.into_keys().collect::<Vec<_>>(), ["WAIT"]);
}

#[test]
fn delays_follow_rocketmqs_precedence() {
    let due = |text| Some(Timestamp::from(&sent(text).system_properties?.delivery_timestamp?).0);
    assert_eq!(due("DELAY=2;TIMER_DELAY_SEC=9"), Some(6000));
    assert_eq!(due("DELAY=99"), Some(7_201_000));
    assert_eq!(due("DELAY=0"), None);
    assert_eq!(due("TIMER_DELAY_MS=5;TIMER_DELAY_SEC=9"), Some(10_000));
    assert_eq!(due("TIMER_DELIVER_MS=77"), Some(77));
    assert_eq!(due("TIMER_DELAY_SEC=9;TIMER_OUT_MS=3"), None);
    assert_eq!(due("TRAN_MSG=true;DELAY=2"), None);
}

#[test]
fn a_filter_reads_the_properties_of_the_record() {
    let message = sent("TAGS=t;KEYS=a  b;__SHARDINGKEY=s;TRAN_MSG=true;PGROUP=g;color=red");
    let encoded = message.encode_to_vec();
    let message = BorrowedMessage::read(&encoded).unwrap();
    let map = PropertyMap::new(&message, "c");
    let text = String::from_utf8(map.to_text()).unwrap();
    assert_eq!(properties::parse(&text).count(), 11, "{text:?}");
    // The later lookups use an index.
    for (name, value) in (0..20).flat_map(|_| properties::parse(&text)) {
        assert_eq!(map.get(name), Some(value), "{name}");
    }
    assert_eq!((map.get("KEYS"), map.get("DELAY")), (Some("a  b"), None));
}

#[test]
fn a_full_record_leaves_out_only_the_servers_notes() {
    let mut message = sent(&format!("p={}", "x".repeat(PROPERTIES_BYTES - 2)));
    let added = [("RETRY_TOPIC", 127), ("ORIGIN_MESSAGE_ID", 56), ("POP_CK", 200)];
    let reserved = &mut message.classic.get_or_insert_default().properties;
    reserved.extend(added.map(|(name, bytes)| (name.to_owned(), "x".repeat(bytes))));
    reserved.insert("REAL_TOPIC".to_owned(), "x".repeat(127));
    let encoded = message.encode_to_vec();
    let text = PropertyMap::new(&BorrowedMessage::read(&encoded).unwrap(), "c").to_text();
    let text = String::from_utf8(text).unwrap();
    let names: Vec<_> = properties::parse(&text).map(|(name, _)| name).collect();
    for name in ["p", "UNIQ_KEY", "RETRY_TOPIC", "ORIGIN_MESSAGE_ID", "POP_CK", "CLUSTER"] {
        assert!(names.contains(&name), "{name} in {names:?}");
    }
    assert!(!names.contains(&"REAL_TOPIC"));
}

#[test]
fn golden_record() {
    let store_host = "10.0.0.2:3".parse().unwrap();
    let delivery = record::Delivery { ticket: 6, store_host, cluster: "c", half: false };
    let mut out = Vec::new();
    record::write(&sent("UNIQ_KEY=AB"), delivery, &mut out).unwrap();
    let expected: [&[u8]; 6] = [
        b"\0\0\0\xa0\xda\xa3\x20\xa7\x58\x93\x2a\xac\0\0\0\0\0\0\0\x09",
        b"\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x06\0\0\x03\x01",
        b"\0\0\0\0\0\0\0\x05\x0a\0\0\x01\0\0\x01\x02\0\0\0\0\0\0\0\0\x0a\0\0\x02\0\0\0\x03",
        b"\0\0\0\x02\0\0\0\0\0\0\0\0\0\0\0\x02hi\x06orders\0\x3d",
        b"UNIQ_KEY\x01AB\x02CLUSTER\x01c\x02",
        b"MSG_REGION\x01DefaultRegion\x02TRACE_ON\x01true\x02",
    ];
    assert_eq!(out, expected.concat());
    assert_eq!(Ticket::message_id(store_host, 6), "0A000002000000030000000000000006");
    assert_eq!(Ticket::bits_in("0A000002000000030000000000000006"), Some(6));
}

#[test]
fn a_recall_handle_comes_back() {
    let handle = RecallHandle {
        broker: "broker-a".parse().unwrap(),
        topic: "orders".parse().unwrap(),
        due: Timestamp(5),
        number: 6,
        message_id: "a b".parse().unwrap(),
    };
    assert_eq!(recall::decode(&recall::encode(&handle)), Some(handle));
    assert_eq!(recall::decode("djEgeA=="), None);
}

#[test]
fn the_value_of_a_repeated_field_that_is_signed_is_the_one_that_is_read() {
    let fields = [("b", "first"), ("Signature", "AQ=="), ("a", "x"), ("b", "last")];
    let mut header = Header::default();
    for serialization in [Serialization::Json, Serialization::Binary] {
        let frame = Frame { serialization, ..Frame::new(310) };
        let mut bytes = Vec::new();
        frame.append_head(&fields, &mut bytes).unwrap();
        frame.append_head(&[], &mut bytes).unwrap();
        let mut input = BytesMut::from(&bytes[..]);
        let body = header.decode(&mut input).unwrap().unwrap();
        let frame = header.to_frame(body);
        assert_eq!((header.field("b"), frame.field("b")), (Some("last"), Some("last")));
        assert_eq!(signature::of_header(&header, b""), Some((vec![1], signature::content(&frame))));

        header.decode(&mut input).unwrap().unwrap();
        assert_eq!(header.field("b"), None, "nothing is left of the frame before");
    }
}
