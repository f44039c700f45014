use proptest::prelude::*;
use prost::Message as _;

use super::{dedup::DedupRule, history::Arrival, table::writable};
use crate::{
    QueueId, QueueOffset, Timestamp,
    admin::{KeyPlacement, Placement, TopicKeys},
    placement_rpc::PlacementHistory,
    tag_hash, v2,
};

const KEYS: u32 = 4000;

fn hosts(counts: &[u32]) -> Vec<Placement> {
    writable(["a", "b", "c"].into_iter().zip(counts.iter().copied()))
}

fn keys() -> impl Iterator<Item = u64> {
    (0..KEYS).map(|number| tag_hash(&format!("order-{number}")))
}

fn history(placements: &[&KeyPlacement], broker: &str) -> PlacementHistory {
    let mut history = PlacementHistory::starting_with(placements[0].clone(), broker);
    for placement in &placements[1..] {
        let keys = TopicKeys { placement: Some((*placement).clone()), deduplication: None };
        history.update(keys, broker, vec![placement.version * 10; 4]);
    }
    history
}

#[test]
fn the_initial_placement_is_the_remainder() {
    let placement = KeyPlacement::initial(hosts(&[2, 3])).unwrap();
    let queues = [("a", 0), ("a", 1), ("b", 0), ("b", 1), ("b", 2)];
    for key in keys() {
        let (broker, queue) = queues[usize::try_from(key % 5).unwrap()];
        assert_eq!(placement.queue_of(key), Some((broker, QueueId(queue))));
    }
}

#[test]
fn golden() {
    let placement = KeyPlacement::initial(hosts(&[2])).unwrap().changed(hosts(&[2, 2]), 7).unwrap();
    let ranges = placement.ranges.as_ref().unwrap();
    assert_eq!(ranges.starts, [0, 1 << 31, 2 << 31, 3 << 31]);
    assert_eq!(ranges.owners, [1, 3, 2, 4]);
    // SplitMix64 turns these into e220a8397b1dcdaf and 06c45d188009454f.
    assert_eq!(placement.queue_of(0x9e37_79b9_7f4a_7c15), Some(("b", QueueId(1))));
    assert_eq!(placement.queue_of(0xdaa6_6d2c_7ddf_743f), Some(("a", QueueId(1))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_change_moves_only_the_keys_that_it_must(
        counts in prop::collection::vec([1..6_u32, 0..6, 0..6], 2..8),
    ) {
        let mut old = KeyPlacement::initial(hosts(&counts[0])).unwrap();
        for (version, pair) in (1..).zip(counts.windows(2)) {
            let new = old.changed(hosts(&pair[1]), version).unwrap();
            prop_assert!(new.is_valid());
            let staying: u32 = pair[0].iter().zip(pair[1]).map(|(old, new)| new.min(*old)).sum();
            let most = pair[0].iter().sum::<u32>().max(pair[1].iter().sum());
            let stayed = keys().filter(|key| old.queue_of(*key) == new.queue_of(*key)).count();
            let expected = (KEYS * staying / most) as usize;
            prop_assert!(stayed.abs_diff(expected) < 200, "{stayed} stayed, not {expected}");
            old = new;
        }
    }
}

#[test]
fn a_move_keeps_the_order_of_the_queues() {
    let old = KeyPlacement::initial(hosts(&[2, 3])).unwrap();
    let new = old.moved("c", 1);
    assert_eq!(new.successor("b", QueueId(1)), Some(("c", QueueId(3))));
    assert_eq!(new.successor("c", QueueId(1)), None);
    for key in keys() {
        let (broker, queue) = old.queue_of(key).unwrap();
        assert_eq!(new.queue_of(key), new.successor(broker, queue));
    }
    assert!(history(&[&old, &new], "a").has_moved_away());
    assert!(!history(&[&old, &new], "c").has_moved_away());
    assert_eq!(new.moved("a", 2).successor("b", QueueId(1)), Some(("a", QueueId(3))));
}

#[test]
fn after_a_move_only_a_placed_message_group_has_a_known_earlier_queue() {
    let old = KeyPlacement::initial(hosts(&[2])).unwrap();
    let history = history(&[&old, &old.moved("c", 1)], "c");
    let arrival = |key| history.arrival(0, QueueId(0), QueueOffset(10), key);

    assert_eq!(arrival(2), Some(Arrival::MessageGroup(1)));
    assert_eq!(arrival(3), Some(Arrival::Topic(1)), "a classic producer chose its queue");
    assert_eq!(arrival(0), Some(Arrival::Topic(1)), "it has no message group");
}

#[test]
fn only_a_message_group_that_came_to_its_queue_waits() {
    let first = KeyPlacement::initial(hosts(&[1, 1])).unwrap();
    let second = first.changed(hosts(&[1]), 1).unwrap();
    let mut history = history(&[&first, &second], "a");
    let arrival =
        |finished, offset, key| history.arrival(finished, QueueId(0), QueueOffset(offset), key);
    assert_eq!(arrival(0, 10, 3), Some(Arrival::MessageGroup(1)));
    assert_eq!(arrival(0, 10, 2), None, "it has not moved");
    assert_eq!(arrival(0, 9, 3), None, "it is older than the change");
    assert_eq!(arrival(1, 10, 3), None, "the earlier messages are finished");

    assert!(history.is_unconfirmed(3));
    history.confirm(1, Timestamp(50));
    assert!(history.was_elsewhere(Some(3), Timestamp(49)));
    assert!(!history.was_elsewhere(Some(3), Timestamp(50)));
    assert!(!history.was_elsewhere(Some(2), Timestamp(49)));
}

#[test]
fn a_key_is_the_digest_of_its_text() {
    let key = |rule: &str, keys: &[&str]| {
        let system = v2::SystemProperties {
            message_id: "abc".into(),
            keys: keys.iter().map(ToString::to_string).collect(),
            ..Default::default()
        };
        let message = v2::Message {
            user_properties: [("order".into(), "abc".into()), ("empty".into(), String::new())]
                .into(),
            system_properties: Some(system.into()),
            ..Default::default()
        };
        DedupRule::parse(rule)
            .unwrap()
            .identify(&message.encode_to_vec())
            .map(|identity| identity.coarse_key)
    };
    let abc = Some(0x9001_5098_3cd2_4fb0_d696_3f7d_28e1_7f72);
    assert_eq!([key("id", &[]), key("keys", &["abc"]), key("property:order", &[])], [abc; 3]);
    assert_eq!(key("keys", &["b", "a", "b"]), key("keys", &["a b"]));
    assert_ne!(key("keys", &["a", "b"]), key("keys", &["ab"]));
    assert_eq!([key("keys", &[]), key("property:empty", &[]), key("property:x", &[])], [None; 3]);
    for invalid in ["", "ID", "key", "property:", "property: a", "property:KEYS"] {
        assert!(DedupRule::parse(invalid).is_err(), "{invalid}");
    }
}
