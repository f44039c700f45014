//! The commands of tiered storage: their bytes, their fencing, and their effect on queues.

use std::ops::{ControlFlow, Range};

use proto::admin::OffsetRange;
use proto::{QueueId, QueueOffset, Timestamp};

use super::script::{Script, config, group, handle, message, put_topic, topic};
use super::table::Command;
use crate::machine::Rejection;
use crate::machine::base::level::{RaiseLevel, UNCOUNTED_COPIES};
use crate::machine::dead_letters::ResendMessage;
use crate::machine::dead_letters::{FailureCommand, WithMessage};
use crate::machine::history::RebuildTopic;
use crate::machine::tier::keys::dropped_before;
use crate::machine::tier::{
    AdoptObjects, Dropped, ForgetObjects, Object, ObjectId, ObjectRecord, OpenTier, SkipBlocks,
    SkippedBlocks,
};
use crate::machine::{
    DeadLetter, DeleteTopic, EndHistory, Expire, Handle, Outcome, PutTopic, dead_letter_topic,
};
use crate::store::{Family, Kv, TopicId};

const QUEUE: QueueId = QueueId(0);

fn id(script: &Script, number: u64) -> ObjectId {
    ObjectId { topic: script.state.catalog.topics.id(&topic()).unwrap(), number }
}

fn object(script: &Script, number: u64, offsets: Range<u32>) -> Object {
    let record = ObjectRecord {
        directory: 7,
        term: 1,
        first_time: u64::from(offsets.start) * 10,
        last_time: u64::from(offsets.end - 1) * 10,
        message_bytes: (offsets.end - offsets.start) * 5,
        starts: vec![offsets.start.into()],
        counts: vec![offsets.end - offsets.start],
        ..ObjectRecord::default()
    };
    Object { id: id(script, number), record }
}

/// Nine messages, 10 ms apart. The first six are offloaded in two objects.
fn tiered() -> Script {
    let mut script = Script::with_queues(1);
    for offset in 0..9 {
        script.at(offset * 10).appends(0, &[message("hello")]);
    }
    let outcomes = script.execute_all(vec![
        Command::OpenTier(OpenTier { directory: 7, url: "u".into() }),
        Command::PutObject(object(&script, 0, 0..3)),
        Command::PutObject(object(&script, 1, 3..6)),
        Command::Offload(id(&script, 0)),
        Command::Offload(id(&script, 1)),
    ]);
    assert_eq!(outcomes, vec![Outcome::Done; 5]);
    script.restarted()
}

fn is_rejected(script: &mut Script, object: Object) -> bool {
    matches!(script.execute(Command::PutObject(object)), Outcome::Rejected(_))
}

fn expire(script: &mut Script, to: u64) {
    script.execute(Command::Expire(Expire { topic: topic(), queue: QUEUE, to: QueueOffset(to) }));
}

fn records(script: &Script) -> Vec<String> {
    let mut found = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        found.push(format!("{} {}", hex::encode(key), hex::encode(value)));
        Ok(ControlFlow::Continue(()))
    };
    script.kv().scan(Family::State, &[0x60], &[0x64], &mut visit).unwrap();
    found
}

fn skip_blocks(id: ObjectId, first: u64, last: u64) -> Command {
    Command::SkipBlocks(SkipBlocks {
        id,
        blocks: SkippedBlocks { ranges: vec![offsets(first, last)] },
    })
}

fn offsets(first: u64, last: u64) -> OffsetRange {
    OffsetRange { first_offset: first, last_offset: last, ..Default::default() }
}

fn rebuild_topic(first: ObjectId, start: u64) -> Command {
    let put = PutTopic { topic: topic(), config: config(1, 1), create_only: true };
    Command::RebuildTopic(RebuildTopic { put, first, starts: vec![start] })
}

#[test]
fn skips_add_up_and_cover_only_their_messages() {
    let mut script = tiered();
    let id = id(&script, 1);
    script.execute_all(vec![skip_blocks(id, 4, 4), skip_blocks(id, 3, 3)]);
    let record = script.restarted().state.tier.object(id.topic, 1).unwrap().record;
    assert!(record.has_skipped(&[offsets(3, 4)]));
    assert!(!record.has_skipped(&[offsets(3, 5)]));
}

#[test]
fn a_rebuilt_topic_has_its_id_and_offsets_and_goes_on() {
    let mut script = Script::new();
    let first = ObjectId { topic: TopicId(7), number: 4 };
    assert_eq!(script.execute(rebuild_topic(first, 10)), Outcome::Done);
    for (number, offsets, is_next) in [(4, 10..13, true), (5, 14..15, false), (5, 13..15, true)] {
        let attach = Command::AttachObject(object(&script, number, offsets));
        assert_eq!(script.execute(attach) == Outcome::Done, is_next);
    }
    script.appends(0, &[message("new")]);
    let late = Command::AttachObject(object(&script, 6, 16..17));
    assert!(matches!(script.execute(late), Outcome::Rejected(_)));
    let state = script.restarted().state;
    assert_eq!(
        state.topic(&topic()).unwrap().offsets(QUEUE),
        Some(QueueOffset(10)..QueueOffset(16))
    );
    let object =
        |at| state.object_of(&topic(), QUEUE, QueueOffset(at)).unwrap().map(|object| object.id);
    assert_eq!([12, 15].map(object), [Some(first), None]);
}

#[test]
fn an_offload_frees_the_log_and_keeps_the_offsets() {
    let state = tiered().state;
    assert_eq!(state.topic(&topic()).unwrap().offsets(QUEUE), Some(QueueOffset(0)..QueueOffset(9)));
    assert_eq!((state.retained_of(&topic()).references, state.topic_bytes(&topic())), (3, 45));
    assert_eq!(state.floor().0, 7000);
    assert_eq!(state.scan(&topic(), QUEUE, QueueOffset(5), 9).unwrap(), [], "no scan skips ahead");
    let number = |at| {
        state.object_of(&topic(), QUEUE, QueueOffset(at)).unwrap().map(|object| object.id.number)
    };
    assert_eq!([2, 3, 5, 6].map(number), [Some(0), Some(1), Some(1), None]);
}

#[test]
fn only_the_next_object_of_this_term_is_recorded() {
    let mut script = tiered();
    let next = object(&script, 2, 6..9);
    let changed = |record| Object { record, ..next.clone() };
    for wrong in [
        object(&script, 3, 6..9),
        object(&script, 2, 7..9),
        object(&script, 2, 5..9),
        object(&script, 2, 6..10),
        object(&script, 1, 3..6),
        changed(ObjectRecord { term: 0, ..next.record.clone() }),
        changed(ObjectRecord { directory: 8, ..next.record.clone() }),
    ] {
        assert!(is_rejected(&mut script, wrong.clone()), "{wrong:?}");
    }
    assert!(matches!(script.execute(Command::Offload(next.id)), Outcome::Rejected(_)));
    expire(&mut script, 7);
    let after_expiry = object(&script, 2, 7..9);
    assert!(!is_rejected(&mut script, after_expiry));
}

#[test]
fn offloaded_messages_expire_an_object_at_a_time() {
    let mut script = tiered();
    let end = |time| {
        script.state.older_than(&topic(), QUEUE, Timestamp(time), 9).unwrap().map(|offset| offset.0)
    };
    assert_eq!([20, 21, 50, 51, 61].map(end), [None, Some(3), Some(3), Some(6), Some(7)]);
    let oldest = |end| script.state.oldest_of(&topic(), 29, 9, |_| QueueOffset(end)).unwrap();
    assert_eq!(oldest(9), [(QUEUE, QueueOffset(3))]);
    assert_eq!(oldest(2), [], "the first object has an unread message");
    expire(&mut script, 5);
    assert_eq!((script.state.tier.live_objects(), script.state.tier.dropped_objects()), (1, 1));
}

#[test]
fn a_copy_counts_against_no_size_limit_before_or_after_its_offload() {
    let mut script = tiered();
    script.execute(Command::RaiseLevel(RaiseLevel { level: UNCOUNTED_COPIES }));
    expire(&mut script, 8);
    script.pops_range(8..9);

    let resend =
        ResendMessage { group: group(), topic: topic(), queue: QUEUE, offset: QueueOffset(8) };
    script.execute_all(vec![Command::ResendMessage(resend); 2]);
    script.appends(0, &[message("hello")]);
    let check = |script: &Script| {
        assert_eq!(script.state.topic_bytes(&topic()), 10);
        let oldest = script.state.oldest_of(&topic(), 10, 9, |_| QueueOffset(u64::MAX));
        assert_eq!(oldest.unwrap(), [(QUEUE, QueueOffset(12))]);
    };
    check(&script);

    let upload = Command::PutObject(object(&script, 2, 8..12));
    let offload = Command::Offload(id(&script, 2));
    assert_eq!(script.execute_all(vec![upload, offload]), vec![Outcome::Done; 2]);
    let mut script = script.restarted();
    check(&script);

    expire(&mut script, 12);
    assert_eq!(script.restarted().state.copies_of(&topic()).references, 0);
}

#[test]
fn a_deleted_topic_leaves_no_record() {
    let mut script = tiered();
    let late = object(&script, 2, 6..9);
    script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
    script.execute(put_topic("orders", config(1, 2)));
    assert!(is_rejected(&mut script, late));
    let dropped = dropped_before(&*script.kv(), Timestamp(81), 9, |_| true).unwrap()[0];
    script.execute(Command::ForgetObjects(ForgetObjects { dropped, below: 2 }));
    assert_eq!(records(&script).len(), 1, "only the header");
}

#[test]
fn a_restore_gives_up_the_directory_and_the_adoption() {
    let mut script = tiered();
    script.execute(Command::AdoptObjects(AdoptObjects));
    script.execute(Command::EndHistory(EndHistory { lost: vec![] }));
    let header = script.restarted().state.tier.header;
    assert_eq!((header.directory, header.inherited, header.adopted), (None, vec![7], None));
}

#[test]
fn a_dead_letter_brings_its_offloaded_message_back() {
    let mut script = tiered();
    let letter =
        DeadLetter { group: group(), topic: topic(), handle: handle(&script.pops_range(0..9)[1]) };
    assert_eq!(
        script.execute(Command::DeadLetter(letter.clone())),
        Outcome::Rejected(Rejection::NeedsMessage)
    );
    let command = FailureCommand::DeadLetter(letter);
    let entry = (id(&script, 0).topic, QUEUE, QueueOffset(1));
    let copy = WithMessage { command, entry, tag_hash: 4, bytes: "hello".into() };
    assert_eq!(script.execute(Command::WithMessage(Box::new(copy))), Outcome::DeadLettered);
    let entry =
        script.state.entry(&dead_letter_topic(&group()), QUEUE, QueueOffset(0)).unwrap().unwrap();
    assert_eq!(
        (Some(entry.position + 5), entry.len, entry.tag_hash),
        (script.state.applied_end, 5, 4)
    );
}

#[test]
fn golden_commands() {
    let id = ObjectId { topic: TopicId(1), number: 2 };
    let record = ObjectRecord {
        directory: 1,
        term: 2,
        nonce: 3,
        size: 4,
        index_len: 5,
        index_crc: 6,
        first_time: 7,
        last_time: 8,
        message_bytes: 9,
        log_position: 10,
        starts: vec![11],
        counts: vec![12],
        serial: 13,
        skipped: true,
        skipped_blocks: None,
    };
    let handle = Handle { queue: QueueId(3), offset: QueueOffset(4), delivery: 5 };
    let letter = DeadLetter { group: "g".parse().unwrap(), topic: "t".parse().unwrap(), handle };
    let command = FailureCommand::DeadLetter(letter);
    let entry = (id.topic, handle.queue, handle.offset);
    let dropped = Dropped { time: Timestamp(9), end: id };
    for (command, expected) in [
        (
            Command::OpenTier(OpenTier { directory: 7, url: "u".into() }),
            "aa 0000000000000007 0001 75",
        ),
        (
            Command::PutObject(Object { id, record }),
            "ab 00000001 0000000000000002 2f 090100000000000000 1002 190300000000000000 2004 2805 \
             3506000000 3807 4008 4809 500a 5a010b 62010c 680d 7001",
        ),
        (Command::Offload(id), "ac 00000001 0000000000000002"),
        (
            Command::ForgetObjects(ForgetObjects { dropped, below: 1 }),
            "ad 0000000000000009 00000001 0000000000000002 0000000000000001",
        ),
        (Command::SkipObject(id), "ae 00000001 0000000000000002"),
        (Command::AdoptObjects(AdoptObjects), "af"),
        (skip_blocks(id, 4, 5), "b4 00000001 0000000000000002 06 0a04 1004 1805"),
        (
            rebuild_topic(id, 3),
            "b5 0006 6f7264657273 01 00000001 04 0101 0001 0008 62726f6b65722d61 00000001 \
             0000000000000001 00000001 0000000000000002 0001 0000000000000003",
        ),
        (
            Command::AttachObject(Object {
                id,
                record: ObjectRecord { size: 9, ..ObjectRecord::default() },
            }),
            "b6 00000001 0000000000000002 02 2009",
        ),
        (
            Command::WithMessage(Box::new(WithMessage {
                command,
                entry,
                tag_hash: 6,
                bytes: "m".into(),
            })),
            "b0 00 0001 67 0001 74 00000003 0000000000000004 0000000000000005 \
             00000001 00000003 0000000000000004 0000000000000006 00000001 6d",
        ),
    ] {
        super::golden_test::check(&command, expected);
    }
}

#[test]
fn golden_records() {
    let mut script = tiered();
    expire(&mut script, 3);
    assert_eq!(
        records(&script),
        [
            "60 0a01751107000000000000002802",
            "6100000000 1001180220022a0106320106400f496c0feb2b828593fd",
            "620000000000000050000000000000000000000001 ",
            "63000000000000000000000000 09070000000000000010014014480f5a0100620103",
            "63000000000000000000000001 0907000000000000001001381e4032480f5a01036201036801"
        ]
    );
}
