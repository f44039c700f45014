//! Tests of the message checker: every message was sent and has one position.

use super::builder::{History, half, message as m, refused, send, unknown};
use crate::checker::{Kind, messages};
use crate::history::{Call, Delivery, Group, Observation, Response};

fn kinds(run: &History) -> Vec<(Kind, u64)> {
    run.anomalies(messages::check)
}

#[test]
fn a_message_that_is_read_was_sent_to_that_queue_earlier() {
    let sent = History::new().stores([10, 20], m(1), 0);
    assert_eq!(kinds(&sent.clone().polls([5, 10], None, &[(0, m(1))])), []);
    assert_eq!(kinds(&sent.clone().polls([5, 9], None, &[(0, m(1))])), [(Kind::Phantom, 1)]);
    // Each message is reported once, however often it is read.
    let refusal = History::new().op([0, 1], send(m(2)), refused());
    let read =
        |run: History, id| run.polls([30, 40], None, &[(3, id)]).polls([50, 60], None, &[(3, id)]);
    assert_eq!(kinds(&read(refusal, m(2))), [(Kind::AbortedRead, 1)]);
    assert_eq!(kinds(&read(History::new(), m(3))), [(Kind::Phantom, 1)]);
    let elsewhere = Call::Send { key: 1, ids: vec![m(4)], message_group: None, deliver_at: None };
    let elsewhere = History::new().op([0, 1], elsewhere, unknown());
    assert_eq!(kinds(&read(elsewhere, m(4))), [(Kind::Phantom, 1)]);
    let early = History::new().op([100, 101], send(m(5)), unknown());
    assert_eq!(kinds(&read(early, m(5))), [(Kind::Phantom, 1)]);
}

#[test]
fn a_corrupt_body_is_found_in_polls_and_receives() {
    let corrupt = vec![String::from("a flipped bit")];
    let poll = Response::Poll { entries: vec![], corrupt: corrupt.clone() };
    let received = Response::Receive { deliveries: vec![], corrupt };
    let call = Call::Poll { key: 0, from: None, group: None };
    let run = History::new().ok([0, 1], call, poll);
    let call = run.receive(None);
    assert_eq!(kinds(&run.ok([2, 3], call, received)), [(Kind::CorruptPayload, 2)]);
}

#[test]
fn attempts_count_from_one() {
    let came = |attempt| {
        kinds(&History::new().stores([0, 1], m(1), 0).gets_as([2, 3], None, attempt, &[m(1)]))
    };
    assert_eq!(came(1), []);
    assert_eq!(came(0), [(Kind::NoAttempt, 1)]);
}

#[test]
fn an_offset_holds_one_message() {
    let run = History::new().stores([0, 1], m(1), 0).op([0, 1], send(m(2)), unknown());
    let one = run.polls([10, 20], None, &[(0, m(1))]).polls([10, 20], None, &[(0, m(1))]);
    assert_eq!(kinds(&one), []);
    let two = one.polls([30, 40], None, &[(0, m(2))]).polls([50, 60], None, &[(0, m(2))]);
    assert_eq!(kinds(&two), [(Kind::InconsistentOffset, 1)]);
}

#[test]
fn each_lite_topic_has_its_own_offsets() {
    let both_at_0 = |topic: &str, groups: [&str; 2]| {
        let mut run = History::new();
        run.plan.keys[0].topic = topic.into();
        for (nth, group) in (1..).zip(groups) {
            let message_group = Some(group.into());
            let call = Call::Send { key: 0, ids: vec![m(nth)], message_group, deliver_at: None };
            run = run.ok([0, 1], call, Response::Send { offsets: vec![0] });
        }
        kinds(&run)
    };
    assert_eq!(both_at_0("lite-0", ["a", "b"]), []);
    assert_eq!(both_at_0("lite-0", ["a", "a"]), [(Kind::InconsistentOffset, 1)]);
    assert_eq!(both_at_0("fifo-0", ["a", "b"]), [(Kind::InconsistentOffset, 1)]);
}

#[test]
fn a_message_is_at_its_acknowledged_offset() {
    let acked = || History::new().stores([0, 10], m(1), 1);
    assert_eq!(kinds(&acked().stores([20, 30], m(1), 1)), []);
    assert_eq!(kinds(&acked().stores([20, 30], m(1), 2)), [(Kind::OffsetMismatch, 1)]);
    let read = acked().polls([20, 30], None, &[(2, m(1))]);
    assert_eq!(kinds(&read), [(Kind::OffsetMismatch, 1)]);
    let again = read.clone().polls([40, 50], None, &[(2, m(1))]);
    assert_eq!(kinds(&again), [(Kind::OffsetMismatch, 1)]);
    let twice = read.polls([40, 50], None, &[(3, m(1)), (4, m(9))]);
    let found = kinds(&twice.op([0, 1], send(m(9)), unknown()));
    assert_eq!(found, [(Kind::Duplicate, 1), (Kind::OffsetMismatch, 2)]);
    let what = |run: History| {
        let finding = run.check(messages::check);
        finding.anomalies[&Kind::OffsetMismatch].examples[0].what.clone()
    };
    let again = what(acked().stores([20, 30], m(1), 2));
    assert!(again.ends_with("was acknowledged at 1 and again at 2"), "{again}");
    let read = what(acked().polls([20, 30], None, &[(2, m(1))]));
    assert!(read.ends_with("was acknowledged at 1, but read at 2"), "{read}");
    let first = History::new().polls([0, 8], None, &[(2, m(1))]);
    let first = what(first.stores([5, 10], m(1), 1));
    assert!(first.ends_with("was acknowledged at 1, but read at 2"), "{first}");
    let looked_up = Call::Lookup { key: 0, id: m(1) };
    let found = acked().ok([20, 30], looked_up, Response::Lookup { offset: Some(5) });
    assert_eq!(kinds(&found), [(Kind::OffsetMismatch, 1)]);
}

#[test]
fn a_retry_is_deduplicated_within_the_window() {
    let twice = |second: u64| {
        let run = History::new().op([1_000, 1_001], send(m(1)), unknown());
        let run = run.op([second, second + 1], send(m(1)), unknown());
        run.polls([second + 2, second + 3], None, &[(0, m(1)), (1, m(1))])
    };
    assert_eq!(kinds(&twice(601_000)), [(Kind::Duplicate, 1)]);
    let late = twice(601_001).check(messages::check);
    assert_eq!((late.anomalies.len(), late.counts["repeated beyond the window"]), (0, 1));
    let half = half(m(2));
    let committed = History::new().ok([0, 1], half, Response::Prepare {});
    let committed = committed.polls([2, 3], None, &[(0, m(2)), (1, m(2))]);
    assert_eq!(kinds(&committed), [(Kind::DoubleCommit, 1)]);
}

#[test]
fn a_delivery_is_checked_against_the_queue_that_it_names() {
    let delivery = |key| Delivery { id: m(1), offset: Some(0), key, handle: 1, attempt: 1 };
    let came = |key| {
        let run = History::new().stores([0, 1], m(1), 0);
        let answer = Response::Receive { deliveries: vec![delivery(key)], corrupt: vec![] };
        let call = run.receive(None);
        kinds(&run.ok([2, 3], call, answer))
    };
    assert_eq!(came(None), []);
    assert_eq!(came(Some(0)), []);
    assert_eq!(came(Some(1)), [(Kind::Phantom, 1)]);
}

#[test]
fn a_drained_queue_has_no_gap() {
    let read = |offsets: [u64; 2], begin| {
        let mut run = History::new();
        let entries = offsets.map(|at| (at, m(u32::try_from(at).unwrap())));
        for (_, id) in entries {
            run = run.op([0, 1], send(id), unknown());
        }
        let begin = Response::MinOffset { offset: begin };
        run.polls([2, 3], None, &entries).ok([4, 5], Call::MinOffset { key: 0 }, begin)
    };
    let drained_key = Observation::DrainedKey { key: 0 };
    for (offsets, begin, missing) in
        [([0, 1], 0, 0), ([1, 2], 0, 1), ([1, 2], 1, 0), ([0, 2], 0, 1), ([2, 4], 3, 1)]
    {
        let run = read(offsets, begin);
        let gaps: Vec<_> = (0..missing).map(|_| (Kind::Gap, 1)).collect();
        assert_eq!(kinds(&run), [], "it was not read to its end");
        assert_eq!(kinds(&run.observes(9, drained_key.clone())), gaps, "{offsets:?} from {begin}");
    }
    // A queue also counts as drained once all its groups are.
    let mut run = read([0, 2], 0);
    let audit = Group { name: "audit".into(), keys: vec![0], ..Group::default() };
    run.plan.groups.push(audit);
    run.plan.groups.push(Group { name: "others".into(), keys: vec![1], ..Group::default() });
    let drained = |group: &str| Observation::DrainedGroup { group: group.into() };
    let one = run.observes(9, drained("audit"));
    assert_eq!(kinds(&one), []);
    assert_eq!(kinds(&one.observes(9, drained("billing"))), [(Kind::Gap, 1)]);
    let mut no_groups = read([0, 2], 0);
    no_groups.plan.groups.clear();
    assert_eq!(kinds(&no_groups), []);
}

#[test]
fn a_batch_is_atomic_and_contiguous() {
    let batch =
        Call::Send { key: 0, ids: vec![m(1), m(2), m(3)], message_group: None, deliver_at: None };
    let read = |entries: &[(u64, _)]| {
        let run = History::new().op([0, 1], batch.clone(), unknown());
        let run = run.op([0, 1], send(m(9)), unknown());
        assert_eq!(run.check(messages::check).counts["batches"], 1);
        run.polls([2, 3], None, entries)
    };
    let drained = |run: History| kinds(&run.observes(9, Observation::DrainedKey { key: 0 }));
    assert_eq!(drained(read(&[(0, m(1)), (1, m(2)), (2, m(3))])), []);
    assert_eq!(drained(read(&[])), []);
    assert_eq!(drained(read(&[(0, m(1)), (1, m(2))])), [(Kind::BatchTorn, 1)]);
    assert_eq!(kinds(&read(&[(0, m(1)), (1, m(2))])), [], "the third may follow");
    let apart = read(&[(0, m(1)), (1, m(9)), (2, m(2))]);
    assert_eq!(kinds(&apart), [(Kind::BatchTorn, 1)]);
    let refusal = History::new().op([0, 1], batch.clone(), refused());
    assert_eq!(refusal.check(messages::check).counts.get("batches"), None);
}

#[test]
fn messages_are_counted_by_outcome() {
    let run = History::new().stores([0, 1], m(1), 0).op([2, 3], send(m(2)), refused());
    let run = run.op([4, 5], send(m(3)), unknown()).op([6, 7], send(m(4)), unknown());
    let counts = run.check(messages::check).counts;
    let fates = ["acknowledged", "refused", "of unknown fate", "messages", "sightings"];
    assert_eq!(fates.map(|fate| counts[fate]), [1, 1, 2, 4, 1]);
}
