//! The rules by which a message counts as a repeat.

use commitlog::position::LogOffset;
use proto::placement::Digests;
use proto::{QueueId, QueueOffset, Timestamp};

use super::commands::{ExpireKeys, KeyMode, KeyedSend, RecordPurge, Sends};
use super::send_test::{self, START_MS, WINDOW_MS, placed, plain};
use crate::machine::apply::script::{Script, append, delayed, half, message, topic};
use crate::machine::apply::table::Command;
use crate::machine::base::level::{self, RaiseLevel};
use crate::machine::base::{Location, Outcome, Rejection, StoredOnce};
use crate::machine::{AppendDelayed, DeleteTopic, EndHistory, Expire, SendKey, Verdict};
use crate::store::{Family, Kv as _};

const DUE_MS: u64 = START_MS + 5000;
const COMMITTED: Outcome = Outcome::TransactionEnded { repeated: false };
const DROPPED: Outcome = Outcome::CommittedRepeat { is_conflict: false };

fn upgrade(script: &mut Script) {
    script.execute(Command::RaiseLevel(RaiseLevel { level: level::EXACT_KEYS }));
}

fn script() -> Script {
    let mut script = send_test::script(100);
    upgrade(&mut script);
    script
}

fn key(key: u128, body: u32) -> SendKey {
    let digests = Digests { body: body.into(), content: body.into(), aliases: Vec::new() };
    SendKey { key, coarse_key: key, body_checksum: body, message_id: "id".into(), digests }
}

fn try_send(
    script: &mut Script,
    mode: KeyMode,
    keys: Vec<SendKey>,
    send: Sends,
) -> Result<Vec<StoredOnce>, Rejection> {
    let topic_version = script.state.topic(&topic()).unwrap().config().version;
    script
        .execute(Command::KeyedSend(KeyedSend { topic_version, mode, keys, send }.into()))
        .into_stored()
}

fn is_stored_as(script: &mut Script, key: SendKey, send: Sends) -> bool {
    try_send(script, KeyMode::Send, vec![key], send).unwrap()[0].first_message_id.is_none()
}

fn is_stored(script: &mut Script, key: SendKey) -> bool {
    is_stored_as(script, key, plain(1))
}

fn timer() -> Sends {
    let messages = vec![delayed(DUE_MS, message("d"))];
    Sends::Delayed(AppendDelayed { topic: topic(), queue: QueueId(0), messages })
}

fn transaction_of(results: &[StoredOnce]) -> u64 {
    let Location::Half(transaction) = results[0].location else { panic!("{results:?}") };
    transaction
}

fn begin(script: &mut Script, key: SendKey) -> u64 {
    transaction_of(
        &try_send(script, KeyMode::Send, vec![key], Sends::Half(half(message("h")))).unwrap(),
    )
}

fn expire_all(script: &mut Script) {
    script.execute(Command::Expire(Expire {
        topic: topic(),
        queue: QueueId(0),
        to: QueueOffset(u64::MAX),
    }));
}

fn purge_all(script: &mut Script) {
    script
        .execute(Command::RecordPurge(RecordPurge { topic: topic(), before: Timestamp(u64::MAX) }));
    expire_all(script);
}

fn restarted(mut script: Script) -> Script {
    script.state.flush().unwrap();
    let digest = script.state.digest();
    let script = script.restarted();
    assert_eq!(script.state.digest(), digest);
    script
}

#[test]
fn each_attempt_has_its_own_fate_and_the_first_commit_takes_the_key() {
    let mut script = script();
    let [first, second, third] = [(); 3].map(|()| begin(&mut script, key(1, 1)));
    script.ends(first, Verdict::Rollback);

    let mut script = restarted(script);
    assert_eq!(script.ends(third, Verdict::Commit), COMMITTED);
    assert_eq!(script.ends(second, Verdict::Commit), DROPPED);
    assert_eq!(script.ends(second, Verdict::Commit), Outcome::TransactionEnded { repeated: true });
    assert!(!is_stored(&mut script, key(1, 1)));
    assert_eq!(script.state.retained_of(&topic()).bytes, 1);
}

#[test]
fn an_attempt_that_outlasts_the_window_stays_a_repeat() {
    let mut script = script();
    let before = begin(&mut script, key(1, 1));
    assert!(is_stored(&mut script, key(1, 1)));
    let after = begin(&mut script, key(1, 1));
    script.at(START_MS + 2 * WINDOW_MS).execute(Command::ExpireKeys(ExpireKeys(vec![topic()])));

    let mut script = restarted(script);
    assert_eq!(script.ends(before, Verdict::Commit), DROPPED);
    assert_eq!(script.ends(after, Verdict::Commit), DROPPED);
}

#[test]
fn the_key_of_a_half_message_ends_with_its_rule_or_its_topic() {
    let mut script = script();
    let transaction = begin(&mut script, key(1, 1));
    send_test::put(&mut script, 2, "property:order", 100);
    assert!(is_stored(script.at(START_MS + 1), key(1, 1)));
    assert_eq!(script.ends(transaction, Verdict::Commit), COMMITTED);

    let transaction = begin(&mut script, key(2, 1));
    script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
    assert!(restarted(script).state.transactions.keys.get(transaction).is_none());
}

#[test]
fn a_recalled_message_is_replaced_and_never_revived_by_a_retry() {
    let mut script = script();
    for (number, body) in [(0, 1), (1, 2)] {
        assert!(is_stored_as(&mut script, key(1, body), timer()));
        assert!(!is_stored_as(&mut script, key(1, 9), timer()), "the key is taken");
        script.recalls(DUE_MS, number);
        script = restarted(script);
        assert!(!is_stored_as(&mut script, key(1, 1), timer()));
    }

    let back_to_the_first = SendKey { message_id: "new".into(), ..key(1, 1) };
    assert!(is_stored_as(&mut script, back_to_the_first, timer()));
    assert_eq!(script.state.timers_pending(), 1);
}

#[test]
fn reordered_keys_repeat_a_message_until_it_is_replaced() {
    let with_alias = |number, id: &'static str| {
        let digests = Digests { body: 1, content: 1, aliases: vec![5] };
        SendKey { digests, message_id: id.into(), ..key(number, 1) }
    };
    let mut script = script();
    is_stored_as(&mut script, with_alias(1, "first"), timer());
    script.recalls(DUE_MS, 0);
    assert!(!is_stored_as(&mut script, with_alias(2, "new"), timer()));

    is_stored_as(&mut script, key(1, 2), timer());
    script.recalls(DUE_MS, 1);
    assert!(!is_stored_as(&mut script, with_alias(2, "first"), timer()));
    assert!(is_stored_as(&mut script, with_alias(2, "new"), timer()));
}

#[test]
fn a_purge_frees_keys_for_corrections_and_expiry_does_not() {
    let mut script = script();
    assert!(is_stored(&mut script, key(1, 1)));
    assert!(is_stored_as(&mut script, key(2, 1), timer()));
    let transaction = begin(&mut script, key(3, 1));
    script.ends(transaction, Verdict::Commit);
    script.at(DUE_MS).fires(9);
    purge_all(&mut script);

    let mut script = restarted(script);
    script.at(DUE_MS + 1);
    for number in 1..=3 {
        assert!(!is_stored(&mut script, key(number, 1)), "a retry of {number}");
        assert!(is_stored(&mut script, key(number, 2)), "a correction of {number}");
    }

    expire_all(&mut script);
    assert!(!is_stored(&mut script, key(1, 3)));
}

#[test]
fn a_batch_may_hold_a_retry_beside_its_correction() {
    let mut script = script();
    is_stored(&mut script, key(1, 1));
    purge_all(&mut script);

    let keys = vec![key(1, 1), key(1, 2), key(1, 2)];
    let results = try_send(&mut script, KeyMode::Send, keys, plain(3)).unwrap();
    let locations: Vec<_> = results.iter().map(|result| result.location).collect();
    assert_eq!(locations, [0, 1, 1].map(|offset| Location::Queue(QueueId(0), QueueOffset(offset))));
}

#[test]
fn a_message_that_a_restore_has_lost_can_be_sent_again() {
    let mut script = script();
    is_stored(&mut script, key(1, 1));
    is_stored_as(&mut script, key(2, 1), timer());
    is_stored(&mut script, key(3, 1));
    let kept = script.state.scan(&topic(), QueueId(0), QueueOffset(1), 1).unwrap()[0].position;
    let lost = LogOffset(0)..kept;
    script.execute(Command::EndHistory(EndHistory { lost: vec![lost] }));

    script.at(START_MS + 1);
    let mut send_all = || [1, 2, 3].map(|number| is_stored(&mut script, key(number, 1)));
    assert_eq!(send_all(), [true, true, false]);
    assert_eq!(send_all(), [false; 3]);

    // Without their queue entries, only the messages from before the loss are in doubt.
    expire_all(&mut script);
    script.execute(Command::EndHistory(EndHistory::default()));
    let mut script = restarted(script);
    assert!(!is_stored(script.at(START_MS + 2), key(1, 1)));
    assert!(is_stored(&mut script, key(3, 1)));
}

#[test]
fn the_keys_of_level_9_recognise_repeats_and_no_other_message() {
    // All messages of `placed` have the body 7.
    let mut script = send_test::script(100);
    placed(&mut script, &[1], plain(1)).unwrap();
    placed(&mut script, &[2], timer()).unwrap();
    script.recalls(DUE_MS, 0);
    let open = transaction_of(&placed(&mut script, &[3], Sends::Half(half(message("h")))).unwrap());
    upgrade(&mut script);
    let mut script = restarted(script);

    assert!(!is_stored(&mut script, key(1, 8)));
    assert!(!is_stored(&mut script, SendKey { key: 11, ..key(1, 7) }));
    assert!(is_stored(&mut script, SendKey { key: 12, ..key(1, 8) }));

    assert!(!is_stored_as(&mut script, key(2, 7), timer()));
    assert!(is_stored_as(&mut script, key(2, 8), timer()));

    let refused = try_send(&mut script, KeyMode::Send, vec![key(3, 7)], plain(1));
    assert_eq!(refused, Err(Rejection::KeyInTransaction));
    script.ends(open, Verdict::Rollback);
    assert!(is_stored(&mut script, key(3, 7)));

    purge_all(&mut script);
    assert!(!is_stored(&mut script, key(1, 7)));
    assert!(is_stored(&mut script, SendKey { message_id: "new".into(), ..key(1, 7) }));
}

#[test]
fn an_open_transaction_of_level_9_and_its_retry_deliver_once_in_either_order() {
    for is_retry_first in [false, true] {
        let mut script = send_test::script(100);
        let older =
            transaction_of(&placed(&mut script, &[1], Sends::Half(half(message("h")))).unwrap());
        upgrade(&mut script);
        let retry = begin(&mut script, key(1, 7));

        let order = if is_retry_first { [retry, older] } else { [older, retry] };
        assert_eq!(order.map(|number| script.ends(number, Verdict::Commit)), [COMMITTED, DROPPED]);
    }
}

#[test]
fn after_a_purge_at_level_9_the_body_tells_a_correction_from_a_repeat() {
    let mut script = send_test::script(100);
    placed(&mut script, &[1], plain(1)).unwrap();
    placed(&mut script, &[2], timer()).unwrap();
    let sent = placed(&mut script, &[3], Sends::Half(half(message("h")))).unwrap();
    script.ends(transaction_of(&sent), Verdict::Commit);
    script.at(DUE_MS).fires(9);
    expire_all(&mut script);
    upgrade(&mut script);

    for number in 1..=3 {
        let repeat = SendKey { message_id: "new".into(), ..key(number, 7) };
        assert!(!is_stored(&mut script, repeat), "a repeat of {number}");
        assert!(is_stored(&mut script, key(number, 8)), "a correction of {number}");
    }
}

#[test]
fn golden() {
    let digests = Digests { body: 6, content: 7, aliases: vec![8] };
    let key = SendKey { key: 3, coarse_key: 4, body_checksum: 5, message_id: "id".into(), digests };
    let key_bytes =
        format!("{:032x} {:032x} 00000005 02 6964 {:016x} {:016x} 01 {:016x}", 3, 4, 6, 7, 8);
    let inner = hex::encode(&append(0, &[message("m")]).encode().concat()[1..]);

    let keyed = KeyedSend {
        topic_version: 2,
        mode: KeyMode::Reinstate,
        keys: vec![key.clone()],
        send: plain(1),
    };
    let purge = RecordPurge { topic: topic(), before: Timestamp(2) };
    for (command, expected) in [
        (
            Command::KeyedSend(keyed.into()),
            format!("be 03 0000000000000002 01 0001 {key_bytes} {inner}"),
        ),
        (Command::RecordPurge(purge), "bf 0006 6f7264657273 0000000000000002".to_owned()),
    ] {
        let bytes = command.encode().concat();
        assert_eq!(hex::encode(&bytes), expected.replace(' ', ""));
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }

    let mut script = script();
    let record_key = [&[0x22][..], &begin(&mut script, key).to_be_bytes()].concat();
    let record = restarted(script).kv().get(Family::State, &record_key).unwrap().unwrap();
    assert_eq!(hex::encode(record), format!("00000000 00 {key_bytes}").replace(' ', ""));
}
