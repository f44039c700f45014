//! Sends to a topic that stores each key once, and the steps of a hand-over.

use prost::Message as _;
use proto::admin::{Deduplication, KeyPlacement, TopicKeys};
use proto::v2::Permission;
use proto::{QueueId, QueueOffset};

use super::commands::{ConfirmPlacement, DedupKey, ExpireKeys, FinishHandover, PlacedSend, Sends};
use crate::machine::apply::script::{
    Script, append, config, delayed, group, half, message, reset, topic,
};
use crate::machine::apply::table::Command;
use crate::machine::base::level::{self, RaiseLevel};
use crate::machine::base::{Location, Outcome, Rejection, StoredOnce};
use crate::machine::timers::AppendDelayed;
use crate::machine::transactions::Verdict;
use crate::machine::{
    Append, PutTopicSpec, QueueCounts, ResetTo, Route, RouteKeys, writable_hosts,
};

pub(super) const WINDOW_MS: u64 = 600_000;
pub(super) const START_MS: u64 = 1_000_000;

/// The topic's version is its number of queues.
pub(in crate::machine) fn put(script: &mut Script, queues: u32, rule: &str, max_keys: u64) {
    let config = config(queues, queues.into());
    let hosts = writable_hosts(&config);
    let history = script.state.catalog.placement_history(&topic());
    let mut keys = TopicKeys {
        placement: match history.and_then(|history| history.placement()) {
            Some(placement) => placement.changed(hosts, config.version),
            None => KeyPlacement::initial(hosts),
        },
        ..Default::default()
    };
    let settings: &mut Deduplication = keys.deduplication.get_or_insert_default();
    settings.key = rule.into();
    settings.window_ms = WINDOW_MS;
    settings.max_keys = max_keys;
    let keys =
        RouteKeys { broker: "broker-a".parse().unwrap(), encoded: keys.encode_to_vec().into() };
    let counts = QueueCounts::plain(queues, Permission::ReadWrite);
    let route =
        Route { config, counts, options: None, other_hosts: Vec::new().into(), keys: Some(keys) };
    let put = PutTopicSpec {
        topic: topic(),
        create_only: false,
        is_copy: false,
        route: Some(route),
        retention: None,
        attributes: None,
    };
    assert_eq!(script.execute(Command::PutTopicSpec(put.into())), Outcome::Done);
}

pub(super) fn script(max_keys: u64) -> Script {
    let mut script = Script::new();
    script.at(START_MS).execute(Command::RaiseLevel(RaiseLevel { level: level::PLACED_SENDS }));
    put(&mut script, 1, "keys", max_keys);
    script
}

fn key(key: u128) -> DedupKey {
    DedupKey { key, body_checksum: 7, message_id: "id".into() }
}

pub(super) fn plain(count: usize) -> Sends {
    Sends::Append(Append { topic: topic(), queue: QueueId(0), messages: vec![message("m"); count] })
}

pub(super) fn placed(
    script: &mut Script,
    keys: &[u128],
    send: Sends,
) -> Result<Vec<StoredOnce>, Rejection> {
    let topic_version = script.state.topic(&topic()).unwrap().config().version;
    let keys = keys.iter().copied().map(key).collect();
    match script.execute(Command::PlacedSend(PlacedSend { topic_version, keys, send }.into())) {
        Outcome::Deduplicated(results) => Ok(results),
        Outcome::Rejected(rejection) => Err(rejection),
        other => panic!("{other:?}"),
    }
}

/// The offset of each message, and whether it was new.
fn send(script: &mut Script, keys: &[u128]) -> Vec<(u64, bool)> {
    let place = |stored: StoredOnce| match stored.location {
        Location::Queue(_, QueueOffset(offset)) => (offset, stored.first_message_id.is_none()),
        other => panic!("{other:?}"),
    };
    placed(script, keys, plain(keys.len())).unwrap().into_iter().map(place).collect()
}

#[test]
fn a_batch_stores_only_its_new_keys() {
    let mut script = script(100);
    assert_eq!(send(&mut script, &[1, 2]), [(0, true), (1, true)]);
    let mixed = [(2, true), (0, false), (3, true), (2, false), (1, false), (4, true)];
    assert_eq!(send(&mut script, &[3, 1, 4, 3, 2, 5]), mixed);
}

#[test]
fn a_key_is_known_for_its_whole_window_and_after_a_restart() {
    let mut script = script(10_000);
    let keys: Vec<u128> =
        (1..=1000_u128).map(|n| n.wrapping_mul(u128::MAX / 7 * 3 + 12_345)).collect();
    send(&mut script, &keys);
    let mut script = script.restarted();
    script.at(START_MS + WINDOW_MS - 1).execute(Command::ExpireKeys(ExpireKeys(vec![topic()])));
    assert!(send(&mut script, &keys).into_iter().eq((0..1000).map(|offset| (offset, false))));

    script.at(START_MS + WINDOW_MS + 1).execute(Command::ExpireKeys(ExpireKeys(vec![topic()])));
    assert_eq!(script.state.key_window_status(&topic(), script.now()).0, 0);
    assert_eq!(send(&mut script, &keys[..1]), [(1000, true)]);
}

#[test]
fn a_full_window_refuses_new_keys_and_still_knows_the_old_ones() {
    let mut script = script(2);
    send(&mut script, &[1, 2]);
    assert_eq!(placed(&mut script, &[1, 3], plain(2)), Err(Rejection::TooManyKeys { max: 2 }));
    assert_eq!(send(&mut script, &[2]), [(1, false)]);
    assert_eq!(send(script.at(START_MS + WINDOW_MS + 1), &[3]), [(2, true)]);
}

#[test]
fn a_rollback_frees_a_key_and_a_commit_does_not() {
    let mut script = script(100);
    let begin =
        |script: &mut Script, key| match placed(script, &[key], Sends::Half(half(message("h")))) {
            Ok(results) => match results[0].location {
                Location::Half(number) => number,
                other => panic!("{other:?}"),
            },
            Err(rejection) => panic!("{rejection:?}"),
        };
    let [rolled_back, committed] = [1, 2].map(|key| begin(&mut script, key));
    assert_eq!(begin(&mut script, 1), rolled_back);
    assert_eq!(placed(&mut script, &[1], plain(1)), Err(Rejection::KeyInTransaction));
    let keys = vec![DedupKey { message_id: "other".into(), ..key(1) }];
    let other = PlacedSend { topic_version: 1, keys, send: Sends::Half(half(message("h"))) };
    let outcome = script.execute(Command::PlacedSend(other.into()));
    assert_eq!(outcome, Outcome::Rejected(Rejection::KeyInTransaction));

    let mut script = script.restarted();
    script.ends(rolled_back, Verdict::Rollback);
    script.ends(committed, Verdict::Commit);
    let mut script = script.restarted();
    assert_eq!(begin(&mut script, 2), committed);
    assert_eq!(send(&mut script, &[1]), [(1, true)]);
}

#[test]
fn a_repeated_delayed_message_has_one_timer() {
    let mut script = script(100);
    let messages = vec![delayed(START_MS + 5000, message("d"))];
    let send = || {
        Sends::Delayed(AppendDelayed {
            topic: topic(),
            queue: QueueId(0),
            messages: messages.clone(),
        })
    };
    let first = placed(&mut script, &[1], send()).unwrap();
    assert_eq!(placed(&mut script, &[1], send()).unwrap()[0].location, first[0].location);
    assert_eq!(script.state.timers_pending(), 1);
}

#[test]
fn a_send_that_was_checked_before_a_change_is_rejected() {
    let mut script = script(100);
    put(&mut script, 2, "keys", 100);
    let stale = PlacedSend { topic_version: 1, keys: vec![key(1)], send: plain(1) };
    let rejected = Outcome::Rejected(Rejection::TopicChanged);
    assert_eq!(script.execute(Command::PlacedSend(stale.into())), rejected);
    assert_eq!(script.execute(append(0, &[message("unchecked")])), rejected);
}

#[test]
fn keys_outlast_a_change_of_queues_but_not_of_their_rule() {
    let mut script = script(100);
    send(&mut script, &[1]);
    put(script.at(START_MS + 1), 2, "keys", 100);
    assert_eq!(send(&mut script, &[1]), [(0, false)]);
    put(script.at(START_MS + 2), 3, "id", 100);
    assert_eq!(send(script.at(START_MS + 3), &[1]), [(1, true)]);
}

#[test]
fn a_hand_over_is_finished_for_one_consumer_group_until_its_next_reset() {
    let mut script = script(100);
    send(&mut script, &[1]);
    put(&mut script, 2, "keys", 100);
    let held = |script: &Script| script.state.held_queues(&group(), &topic()).len();
    let finish = |reset| {
        Command::FinishHandover(FinishHandover {
            group: group(),
            topic: topic(),
            version: 2,
            reset,
        })
    };
    script.execute(finish(9));
    assert_eq!(held(&script), 1, "it was decided before a reset");
    script.execute(finish(0));
    let mut script = script.restarted();
    assert_eq!(held(&script), 0);
    script.execute(reset(&[(0, ResetTo::Offset(QueueOffset(0)))]));
    assert_eq!(held(&script), 1);
}

#[test]
fn golden() {
    let commands = [
        Command::PlacedSend(
            PlacedSend { topic_version: 2, keys: vec![key(3)], send: plain(1) }.into(),
        ),
        Command::ConfirmPlacement(ConfirmPlacement { topic: topic(), version: 2 }),
        Command::FinishHandover(FinishHandover {
            group: group(),
            topic: topic(),
            version: 2,
            reset: 3,
        }),
        Command::ExpireKeys(ExpireKeys(vec![topic()])),
    ];
    // The inner command follows without its tag.
    let inner = hex::encode(&append(0, &[message("m")]).encode().concat()[1..]);
    let expected = [
        format!(
            "ba 03 0000000000000002 0001 00000000000000000000000000000003 00000007 02 6964 {inner}"
        ),
        "bb 0006 6f7264657273 0000000000000002".to_owned(),
        "bc 0005 6175646974 0006 6f7264657273 0000000000000002 0000000000000003".to_owned(),
        "bd 0001 0006 6f7264657273".to_owned(),
    ];
    for (command, expected) in commands.into_iter().zip(expected) {
        let bytes = command.encode().concat();
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }
}
