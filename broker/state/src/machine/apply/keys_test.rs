//! Golden bytes of lite topics, attributes, queue locks, key summaries and the membership. Released
//! stores hold them, so they never change.

use std::ops::ControlFlow;

use proto::lite::{GroupAttributes, TopicAttributes};
use proto::{Queue, QueueId, QueueOffset, Timestamp};

use crate::machine::AttributeRecord;
use crate::machine::base::ExpiringTable;
use crate::machine::base::keys::membership;
use crate::machine::catalog::keys::queue_head;
use crate::machine::catalog::{self, Attributes};
use crate::machine::{locks, queues};
use crate::store::memory::Memory;
use crate::store::{Batch, ConsumerGroupId, Family, Kv, TopicId};

/// Checks that `write` stores exactly these records, each `KEY = VALUE`, and returns the store.
fn stored(family: Family, write: impl FnOnce(&mut Batch), expected: &[&str]) -> Memory {
    let store = Memory::default();
    let mut batch = Batch::default();
    write(&mut batch);
    store.write(&batch).unwrap();
    let mut found = Vec::new();
    let mut visit = |key: &[u8], value: &[u8]| {
        found.push(format!("{}={}", hex::encode(key), hex::encode(value)));
        Ok(ControlFlow::Continue(()))
    };
    store.scan(family, &[], &[u8::MAX], &mut visit).unwrap();
    assert_eq!(found, expected.iter().map(|record| record.replace(' ', "")).collect::<Vec<_>>());
    store
}

#[test]
fn a_lite_topic() {
    let head = queue_head::QueueHead { min: QueueOffset(3), max: QueueOffset(4), digest: 5 };
    let name = "l".parse().unwrap();
    let queue =
        catalog::keys::lite::LiteQueue { name, head, first: Timestamp(6), last: Timestamp(7) };
    let write = |batch: &mut Batch| {
        catalog::keys::lite::put_queue(batch, TopicId(1), QueueId(2), &queue);
        catalog::keys::lite::put_next_queue(batch, TopicId(1), QueueId(8));
    };
    let expected = [
        "48 00000001 00000002 = 0000000000000003 0000000000000004 0000000000000005 \
         0000000000000006 0000000000000007 6c",
        "49 00000001 = 00000008",
    ];
    let store = stored(Family::State, write, &expected);
    let mut queues = Vec::new();
    let mut next = Vec::new();
    catalog::keys::lite::load_queues(&store, |topic, id, queue| {
        queues.push((topic, id, queue));
        Ok(())
    })
    .unwrap();
    catalog::keys::lite::load_next_queues(&store, |topic, id| {
        next.push((topic, id));
        Ok(())
    })
    .unwrap();
    assert_eq!(queues, [(TopicId(1), QueueId(2), queue)]);
    assert_eq!(next, [(TopicId(1), QueueId(8))]);
}

#[test]
fn a_lite_subscription() {
    let group = ConsumerGroupId(1);
    let client = "c".parse().unwrap();
    let name = "l".parse().unwrap();
    let write = |batch: &mut Batch| {
        catalog::keys::lite::set_subscription(batch, group, &client, &name, true);
    };
    let store = stored(Family::State, write, &["4a 00000001 0001 63 6c ="]);
    let mut loaded = Vec::new();
    catalog::keys::lite::load_subscriptions(&store, |group, client, name| {
        loaded.push((group, client, name));
        Ok(())
    })
    .unwrap();
    assert_eq!(loaded, [(group, client, name)]);
}

#[test]
fn attributes() {
    let of_topic = TopicAttributes { expiration_s: 2, quota: 3 };
    let of_group = GroupAttributes {
        bind_topic: Some("t".parse().unwrap()),
        exclusive: true,
        reset_on_takeover: false,
        reset_on_unsubscribe: true,
        client_quota: 4,
        priority_factor: 5,
    };
    let of_topic = Attributes::Topic("t".parse().unwrap(), of_topic);
    let of_group = Attributes::Group("g".parse().unwrap(), of_group);
    let record = |version, attributes, wildcard| AttributeRecord { version, attributes, wildcard };
    let records = [
        (1, record(8, of_topic, None)),
        (6, record(9, of_group.clone(), None)),
        (7, record(9, of_group, Some("*".to_owned()))),
    ];
    let write = |batch: &mut Batch| {
        for (id, record) in &records {
            catalog::keys::lite::put_attributes(batch, *id, record);
        }
    };
    let expected = [
        "4b 00000001 = 0000000000000008 00 0001 74 00000002 00000003",
        "4c 00000006 = 0000000000000009 01 0001 67 01 0001 74 01 00 01 00000004 00000005",
        "4c 00000007 = 0000000000000009 01 0001 67 01 0001 74 01 00 01 00000004 00000005 0001 2a",
    ];
    let store = stored(Family::State, write, &expected);
    let mut loaded = Vec::new();
    catalog::keys::lite::load_attributes(&store, |id, record| loaded.push((id, record))).unwrap();
    assert_eq!(loaded, records);
}

#[test]
fn a_queue_lock() {
    type Table = ExpiringTable<locks::keys::LockSchema>;

    let queue = Queue { topic: "t".parse().unwrap(), id: QueueId(2) };
    let locked = locks::keys::Locked { group: "g".parse().unwrap(), queue };
    let lock = locks::keys::Lock { until: Timestamp(3), client: "c".parse().unwrap() };
    let write = |batch: &mut Batch| Table::default().put(batch, locked.clone(), lock.clone());
    let expected = ["29 0001 67 0001 74 00000002 = 0000000000000003 0001 63"];
    let store = stored(Family::State, write, &expected);
    let loaded = Vec::from_iter(Table::load(&store).unwrap().clone());
    assert_eq!(loaded, [(locked, lock)]);
}

#[test]
fn a_key_summary() {
    let keys = [(TopicId(1), 6, 0), (TopicId(1), 6, 31), (TopicId(2), 7, 3)];
    let entries =
        keys.map(|(topic, hash, place)| queues::keys::key_summary::entry(topic, hash, place));
    let mut summary = queues::keys::key_summary::Builder::default();
    entries.into_iter().for_each(|entry| summary.add(entry));
    let write = |batch: &mut Batch| assert!(summary.write(batch, 32, usize::MAX));
    let expected = ["0000000000000020 ffffffff 000000005384541f 00000000 = \
                     17156083 53845400 5384541f 5384541f 5384541f"];
    let store = stored(Family::Keys, write, &expected);
    let places =
        |topic, hash| queues::keys::key_summary::places(&store, 32, TopicId(topic), hash).unwrap();
    assert_eq!([places(1, 6), places(2, 7), places(1, 7)], [1 | 1 << 31, 1 << 3, 0]);
}

#[test]
fn the_membership() {
    let store = stored(Family::State, |batch| membership::put(batch, b"m"), &["01 = 6d"]);
    assert_eq!(membership::load(&store).unwrap().unwrap(), "m");
}
