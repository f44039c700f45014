//! Tests of the log checkers: reads, their order, and queue bounds.

use super::builder::{History, delayed, half, message as m, refused, send, unknown};
use crate::checker::{Kind, log, max_offset, poll};
use crate::history::{Call, Message, Response};

fn max_at(run: History, when: [u64; 2], offset: u64) -> History {
    run.ok(when, Call::MaxOffset { key: 0 }, Response::MaxOffset { offset })
}

fn min_at(run: History, when: [u64; 2], offset: u64) -> History {
    run.ok(when, Call::MinOffset { key: 0 }, Response::MinOffset { offset })
}

#[test]
fn offsets_within_a_poll_are_consecutive() {
    let read = |offsets: &[u64]| {
        let entries: Vec<_> = offsets.iter().map(|at| (*at, m(1))).collect();
        History::new().polls([0, 10], None, &entries).anomalies(poll::check)
    };
    assert_eq!(read(&[1, 2, 3]), []);
    assert_eq!(read(&[2, 2]), [(Kind::IntNonmonotonicPoll, 1)]);
    assert_eq!(read(&[2, 1]), [(Kind::IntNonmonotonicPoll, 1)]);
    assert_eq!(read(&[2, 4]), [(Kind::IntPollSkip, 1)]);
}

#[test]
fn a_poll_starts_at_its_offset() {
    let first = |offset, begin| {
        let run = min_at(History::new(), [0, 1], begin);
        run.polls([10, 20], Some(5), &[(offset, m(1))]).anomalies(poll::check)
    };
    assert_eq!(first(5, 0), []);
    assert_eq!(first(4, 0), [(Kind::NonmonotonicPoll, 1)]);
    assert_eq!(first(6, 5), [(Kind::PollSkip, 1)]);
    assert_eq!(first(6, 6), [], "offset 5 had expired");
}

#[test]
fn a_poll_finds_messages_acknowledged_before_its_invocation() {
    let empty = |began, from| {
        let run = History::new().stores([0, 10], m(1), 7).stores([0, 20], m(2), 3);
        let run = run.op([0, 5], send(m(3)), unknown());
        run.polls([began, 100], Some(from), &[]).anomalies(poll::check)
    };
    assert_eq!(empty(21, 7), [(Kind::StalePoll, 1)]);
    assert_eq!(empty(21, 8), []);
    assert_eq!(empty(11, 7), [(Kind::StalePoll, 1)]);
    assert_eq!(empty(10, 7), [], "the operations are concurrent");
}

#[test]
fn only_a_full_classic_batch_may_end_before_an_acknowledged_message() {
    let pull = |began, count| {
        let mut run = History::new().stores([0, 10], m(1), 40);
        run.plan.command = "jepsen run --protocol remoting".into();
        let entries = Vec::from_iter((0..count).map(|offset| (offset, m(2))));
        run.polls([began, 100], Some(0), &entries).anomalies(poll::check)
    };
    assert_eq!(pull(11, 31), [(Kind::StalePoll, 1)]);
    assert_eq!(pull(11, 32), []);
    assert_eq!(pull(10, 31), []);
}

#[test]
fn a_reader_continues_from_its_position() {
    let resumes = |at| {
        let run = History::new().polls([0, 10], None, &[(1, m(1)), (2, m(2))]);
        let run = run.by(2).polls([20, 30], None, &[(9, m(9))]).by(1);
        run.polls([40, 50], None, &[]).polls([60, 70], None, &[(at, m(3))]).anomalies(poll::check)
    };
    assert_eq!(resumes(3), []);
    assert_eq!(resumes(2), [(Kind::NonmonotonicPoll, 1)]);
    assert_eq!(resumes(4), [(Kind::PollSkip, 1)]);
    let sought = History::new().polls([0, 10], Some(5), &[]).polls([20, 30], None, &[(6, m(1))]);
    assert_eq!(sought.anomalies(poll::check), [(Kind::PollSkip, 1)], "the reader's position is 5");
}

#[test]
fn a_read_to_the_end_has_every_acknowledged_message() {
    let read = |run: History| run.polls([50, 60], Some(0), &[(0, m(1))]);
    let lost = |run: History| read(run).drains(70).anomalies(log::check);
    let stored = || History::new().stores([0, 10], m(1), 0);
    assert_eq!(lost(stored()), []);
    assert_eq!(lost(stored().stores([20, 30], m(2), 1)), [(Kind::LostWrite, 1)]);
    assert_eq!(lost(stored().op([20, 30], send(m(2)), unknown())), []);
    assert_eq!(lost(stored().op([20, 30], send(m(2)), refused())), []);
    let half = half(m(2));
    assert_eq!(lost(stored().ok([20, 30], half, Response::Prepare {})), []);
    let late = delayed(m(2), 1);
    assert_eq!(lost(stored().ok([20, 30], late, Response::Send { offsets: vec![1] })), []);
    let elsewhere = Call::Send { key: 1, ids: vec![m(2)], message_group: None, deliver_at: None };
    let answer = Response::Send { offsets: vec![1] };
    assert_eq!(lost(stored().ok([20, 30], elsewhere, answer)), [], "that queue was not read");
    // A queue that was not read to its end is inconclusive.
    let open = read(stored().stores([20, 30], m(2), 1)).check(log::check);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1));
}

#[test]
fn messages_below_the_min_offset_have_expired() {
    let lost = |expires, begin| {
        let mut run = History::new().stores([0, 10], m(1), 5).polls([50, 60], None, &[]);
        run.plan.expires = expires;
        min_at(run, [20, 30], begin).drains(70).anomalies(log::check)
    };
    assert_eq!(lost(true, 6), []);
    assert_eq!(lost(true, 5), [(Kind::LostWrite, 1)]);
    assert_eq!(lost(false, 6), [(Kind::LostWrite, 1)]);
}

#[test]
fn offsets_follow_real_time() {
    let order = |began, id: Message| {
        let run = History::new().stores([0, 10], m(1), 9).stores([0, 20], m(2), 3);
        run.stores([began, 100], id, 5).anomalies(log::check)
    };
    assert_eq!(order(21, m(3)), [(Kind::NonmonotonicSend, 1)]);
    assert_eq!(order(21, Message::new(2, 1)), [(Kind::RealtimeOrder, 1)]);
    assert_eq!(order(11, m(3)), [(Kind::NonmonotonicSend, 1)]);
    assert_eq!(order(10, m(3)), [], "the operations are concurrent");
    let same = History::new().stores([0, 10], m(1), 5).stores([20, 30], m(2), 5);
    assert_eq!(same.anomalies(log::check), [], "the message checker reports a reused offset");
}

#[test]
fn a_lookup_finds_an_acknowledged_message() {
    let found = |began, offset, id| {
        let late = delayed(m(2), 1);
        let run = History::new()
            .stores([0, 10], m(1), 0)
            .ok([0, 10], late, Response::Send { offsets: vec![1] })
            .ok([began, 99], Call::Lookup { key: 0, id }, Response::Lookup { offset });
        assert_eq!(run.check(log::check).counts["look-ups"], 1);
        run.anomalies(log::check)
    };
    assert_eq!(found(11, Some(0), m(1)), []);
    assert_eq!(found(11, None, m(1)), [(Kind::IndexLost, 1)]);
    assert_eq!(found(10, None, m(1)), [], "the operations are concurrent");
    assert_eq!(found(11, None, m(2)), [], "it is not due yet");
    assert_eq!(found(11, None, m(3)), [], "it was never sent");
    let open = History::new().op([0, 10], send(m(1)), unknown());
    let empty = Response::Lookup { offset: None };
    let open = open.ok([20, 30], Call::Lookup { key: 0, id: m(1) }, empty);
    assert_eq!(open.anomalies(log::check), [], "its send is indeterminate");
}

#[test]
fn the_max_offset_is_between_the_acknowledged_and_the_invoked_sends() {
    let end = |when, offset| {
        let run = History::new().stores([0, 10], m(1), 2).stores([5, 20], m(2), 0);
        let run = run.op([6, 30], send(m(3)), unknown()).op([7, 9], send(m(4)), refused());
        max_at(run, when, offset).anomalies(max_offset::check)
    };
    assert_eq!(end([21, 22], 3), []);
    assert_eq!(end([21, 22], 2), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(end([21, 22], 4), [(Kind::PhantomMaxOffset, 1)]);
    assert_eq!(end([11, 12], 2), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(end([10, 12], 2), [], "the first was not acknowledged yet");
    assert_eq!(end([1, 7], 3), []);
    assert_eq!(end([1, 6], 3), []);
    assert_eq!(end([1, 5], 3), [(Kind::PhantomMaxOffset, 1)], "the third was not sent yet");
    // Offsets are dense, so the max offset is at least the number of acknowledged messages.
    let run = History::new().stores([0, 1], m(1), 0).stores([0, 1], m(2), 1);
    let run = max_at(run.stores([0, 1], m(3), 1), [2, 3], 2);
    assert_eq!(run.anomalies(max_offset::check), [(Kind::StaleMaxOffset, 1)]);
}

#[test]
fn the_max_offset_never_decreases() {
    let back = |began, offset| {
        let mut run = History::new();
        for nth in 0..9 {
            run = run.op([0, 1], send(m(nth)), unknown());
        }
        let run = max_at(max_at(max_at(run, [2, 5], 2), [2, 10], 5), [2, 20], 3);
        max_at(run, [began, 100], offset).anomalies(max_offset::check)
    };
    assert_eq!(back(21, 5), []);
    assert_eq!(back(21, 4), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(back(11, 4), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(back(10, 4), [], "the reads are concurrent");
}

#[test]
fn the_min_offset_is_zero_unless_messages_expire() {
    let begin = |expires, offset| {
        let mut run = min_at(History::new().stores([0, 1], m(1), 0), [2, 3], offset);
        run.plan.expires = expires;
        assert_eq!(run.check(max_offset::check).counts["min offsets"], 1);
        run.anomalies(max_offset::check)
    };
    assert_eq!(begin(false, 0), []);
    assert_eq!(begin(false, 1), [(Kind::MinOffset, 1)]);
    assert_eq!(begin(true, 1), []);
    assert_eq!(begin(true, 2), [(Kind::MinOffset, 1)], "above the max offset");
    let mut back = min_at(History::new().stores([0, 1], m(1), 0), [2, 3], 1);
    back.plan.expires = true;
    assert_eq!(min_at(back, [4, 5], 0).anomalies(max_offset::check), [(Kind::MinOffset, 1)]);
}

#[test]
fn failed_reads_are_ignored() {
    let run = History::new().stores([0, 1], m(1), 0);
    let run = run.op([2, 3], Call::MaxOffset { key: 0 }, refused());
    let finding = run.check(max_offset::check);
    assert_eq!(finding.counts.get("max offsets"), None);
    let poll = Call::Poll { key: 0, from: Some(0), group: None };
    assert_eq!(run.op([4, 5], poll, refused()).check(poll::check).counts.len(), 0);
}
