//! The keys and digests of messages that look alike.

use prost::Message as _;

use super::{dedup::DedupRule, digests::Digests};
use crate::{Timestamp, classic::Message, remoting::send::Envelope};

/// A classic message, sent at `now`. Its properties are written as `NAME=value;...`.
fn classic(properties: &str, body: &'static str, now: u64) -> Message {
    let envelope = Envelope {
        topic: "orders".parse().unwrap(),
        sys_flag: 0,
        reconsume_times: 0,
        born: Timestamp(now),
        born_host: ([127, 0, 0, 1], 1).into(),
        now: Timestamp(now),
        nonce: now.into(),
    };
    let text = properties.replace('=', "\u{1}").replace(';', "\u{2}");
    envelope.message(0, &text, body.into()).unwrap()
}

fn grpc(keys: &[&str], body: &'static str) -> Message {
    let mut message = Message { classic: None, ..classic("", body, 1) };
    message.system_properties.as_mut().unwrap().keys =
        keys.iter().map(ToString::to_string).collect();
    message
}

fn exact_key(rule: DedupRule<'_>, message: &Message) -> (u128, Digests) {
    rule.exact_key(&rule.identify(&message.encode_to_vec()).unwrap())
}

#[test]
fn under_id_any_other_content_is_another_message() {
    let key = |more: &str, body, now| {
        exact_key(DedupRule::Id, &classic(&format!("UNIQ_KEY=ID;a=1;b=2;{more}"), body, now)).0
    };
    let first = key("", "body", 1);

    assert_eq!(key("__transactionId__=T;traceparent=00-1", "body", 2), first);
    assert_ne!(key("", "other", 1), first);
    for other in ["TAGS=t", "KEYS=k", "c=3", "__SHARDINGKEY=g", "DELAY=3", "TIMER_DELIVER_MS=9000"]
    {
        assert_ne!(key(other, "body", 1), first, "{other}");
        assert_eq!(key(other, "body", 1), key(other, "body", 2), "a retry with {other}");
    }
}

#[test]
fn a_reserved_property_is_content_only_if_the_application_sets_it() {
    let content = |properties| exact_key(DedupRule::Id, &classic(properties, "body", 1)).1.content;

    assert_ne!(content("BUYER_ID=1"), content("BUYER_ID=2"));
    assert_ne!(content("CORRELATION_ID=1"), content("CORRELATION_ID=2"));
    assert_eq!(content("WAIT=true;PGROUP=p;REAL_QID=3;REPLY_TO_CLIENT=c"), content(""));
}

#[test]
fn keys_that_are_split_elsewhere_are_other_content() {
    let content = |keys: &[&str]| exact_key(DedupRule::Id, &grpc(keys, "body")).1.content;

    assert_ne!(content(&["a b", "c"]), content(&["a", "b c"]));
}

#[test]
fn the_same_delay_in_a_new_message_is_another_time() {
    let content = |id: &str, delay: &str| {
        let message = classic(&format!("UNIQ_KEY={id};KEYS=k;{delay}"), "body", 1);
        exact_key(DedupRule::Keys, &message).1.content
    };

    assert_ne!(content("A", "TIMER_DELAY_SEC=60"), content("B", "TIMER_DELAY_SEC=60"));
    assert_ne!(content("A", "TIMER_DELAY_SEC=60"), content("A", "TIMER_DELAY_SEC=90"));
    assert_eq!(content("A", "TIMER_DELIVER_MS=9000"), content("B", "TIMER_DELIVER_MS=9000"));
}

#[test]
fn keys_in_another_order_match_only_with_the_same_content() {
    let of = |keys: &[&str], body| exact_key(DedupRule::Keys, &grpc(keys, body));
    let of_classic = |keys| exact_key(DedupRule::Keys, &classic(keys, "x", 1));
    let matches = |one: (u128, Digests), other: (u128, Digests)| {
        one.0 == other.0 || one.1.aliases.iter().any(|alias| other.1.aliases.contains(alias))
    };

    assert!(matches(of(&["a", "b"], "x"), of(&["a", "b"], "y")));
    assert!(matches(of(&["a", "c b"], "x"), of(&["c b", "a"], "x")));
    assert!(matches(of(&["order 1"], "x"), of_classic("KEYS=order 1")));
    assert!(matches(of(&["a", "b"], "x"), of_classic("KEYS=b a")));

    assert!(!matches(of(&["a", "b"], "x"), of(&["b", "a"], "y")));
    assert!(!matches(of(&["a b", "c"], "x"), of(&["a", "b c"], "x")));
    assert!(!matches(of(&["order 1"], "x"), of(&["order", "1"], "x")));
    assert!(!matches(of(&["order 1 line 2"], "x"), of(&["order 2 line 1"], "x")));
    assert!(!matches(of(&["1", "1", "2"], "x"), of(&["1", "2", "2"], "x")));
}

/// They are stored, so a change would make a release miss the repeats of its predecessor's messages.
#[test]
fn digests_never_change() {
    let message = classic("UNIQ_KEY=ID;KEYS=b a;TAGS=t;order=7;DELAY=3", "body", 1);
    let found = [DedupRule::Id, DedupRule::Keys, DedupRule::Property("order")].map(|rule| {
        let (key, Digests { body, content, aliases }) = exact_key(rule, &message);
        format!("{key:x} {body:x} {content:x} {aliases:x?}")
    });

    let expected = [
        "b718adec73e04ce349aa3578a695b6c4 84f2c8ee187fe1fa a5d838a9bc9315cc []",
        "cc9cd4dd26c51371e1beecf3c80dd3d 84f2c8ee187fe1fa e1718824e8230727 [8fc99844a2926818, 4df2917e69a944be]",
        "8f14e45fceea167a5a36dedd4bea2543 84f2c8ee187fe1fa a5d838a9bc9315cc []",
    ];
    assert_eq!(found, expected);
}
