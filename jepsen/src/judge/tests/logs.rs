//! Tests of the log checkers: reads, their order, and queue bounds.

use super::story::{Story, delayed, half, message as m, refused, send, unknown};
use crate::history::{Answer, Call, Message};
use crate::judge::{Kind, log, max_offset, poll};

fn ends_at(story: Story, when: [u64; 2], offset: u64) -> Story {
    story.told(when, Call::MaxOffset { key: 0 }, Answer::MaxOffset { offset })
}

fn begins_at(story: Story, when: [u64; 2], offset: u64) -> Story {
    story.told(when, Call::MinOffset { key: 0 }, Answer::MinOffset { offset })
}

#[test]
fn one_read_goes_up_by_one() {
    let read = |offsets: &[u64]| {
        let entries: Vec<_> = offsets.iter().map(|at| (*at, m(1))).collect();
        Story::new().polls([0, 10], None, &entries).shows(poll::check)
    };
    assert_eq!(read(&[1, 2, 3]), []);
    assert_eq!(read(&[2, 2]), [(Kind::IntNonmonotonicPoll, 1)]);
    assert_eq!(read(&[2, 1]), [(Kind::IntNonmonotonicPoll, 1)]);
    assert_eq!(read(&[2, 4]), [(Kind::IntPollSkip, 1)]);
}

#[test]
fn a_read_from_an_offset_begins_there() {
    let first = |offset, begin| {
        let story = begins_at(Story::new(), [0, 1], begin);
        story.polls([10, 20], Some(5), &[(offset, m(1))]).shows(poll::check)
    };
    assert_eq!(first(5, 0), []);
    assert_eq!(first(4, 0), [(Kind::NonmonotonicPoll, 1)]);
    assert_eq!(first(6, 5), [(Kind::PollSkip, 1)]);
    assert_eq!(first(6, 6), [], "the one below had expired");
}

#[test]
fn a_read_finds_what_was_acknowledged_before_it_began() {
    let nothing = |began, from| {
        let story = Story::new().stores([0, 10], m(1), 7).stores([0, 20], m(2), 3);
        let story = story.asks([0, 5], send(m(3)), unknown());
        story.polls([began, 100], Some(from), &[]).shows(poll::check)
    };
    assert_eq!(nothing(21, 7), [(Kind::StalePoll, 1)]);
    assert_eq!(nothing(21, 8), []);
    assert_eq!(nothing(11, 7), [(Kind::StalePoll, 1)]);
    assert_eq!(nothing(10, 7), [], "they were under way at once");
}

#[test]
fn only_a_full_classic_batch_may_end_before_an_acknowledged_message() {
    let pull = |began, count| {
        let mut story = Story::new().stores([0, 10], m(1), 40);
        story.plan.command = "jepsen run --protocol remoting".into();
        let entries = Vec::from_iter((0..count).map(|offset| (offset, m(2))));
        story.polls([began, 100], Some(0), &entries).shows(poll::check)
    };
    assert_eq!(pull(11, 31), [(Kind::StalePoll, 1)]);
    assert_eq!(pull(11, 32), []);
    assert_eq!(pull(10, 31), []);
}

#[test]
fn a_reader_goes_on_where_it_was() {
    let goes_on = |at| {
        let story = Story::new().polls([0, 10], None, &[(1, m(1)), (2, m(2))]);
        let story = story.by(2).polls([20, 30], None, &[(9, m(9))]).by(1);
        story.polls([40, 50], None, &[]).polls([60, 70], None, &[(at, m(3))]).shows(poll::check)
    };
    assert_eq!(goes_on(3), []);
    assert_eq!(goes_on(2), [(Kind::NonmonotonicPoll, 1)]);
    assert_eq!(goes_on(4), [(Kind::PollSkip, 1)]);
    let sought = Story::new().polls([0, 10], Some(5), &[]).polls([20, 30], None, &[(6, m(1))]);
    assert_eq!(sought.shows(poll::check), [(Kind::PollSkip, 1)], "it was sent to 5");
}

#[test]
fn whoever_reads_to_the_end_has_what_was_acknowledged() {
    let read = |story: Story| story.polls([50, 60], Some(0), &[(0, m(1))]);
    let lost = |story: Story| read(story).drains(70).shows(log::check);
    let stored = || Story::new().stores([0, 10], m(1), 0);
    assert_eq!(lost(stored()), []);
    assert_eq!(lost(stored().stores([20, 30], m(2), 1)), [(Kind::LostWrite, 1)]);
    assert_eq!(lost(stored().asks([20, 30], send(m(2)), unknown())), []);
    assert_eq!(lost(stored().asks([20, 30], send(m(2)), refused())), []);
    let half = half(m(2));
    assert_eq!(lost(stored().told([20, 30], half, Answer::Prepare {})), []);
    let late = delayed(m(2), 1);
    assert_eq!(lost(stored().told([20, 30], late, Answer::Send { offsets: vec![1] })), []);
    let elsewhere = Call::Send { key: 1, ids: vec![m(2)], message_group: None, deliver_at: None };
    let answer = Answer::Send { offsets: vec![1] };
    assert_eq!(lost(stored().told([20, 30], elsewhere, answer)), [], "nobody read that queue");
    // A queue that nobody read to its end tells nothing.
    let open = read(stored().stores([20, 30], m(2), 1)).told_to(log::check);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1));
}

#[test]
fn what_lies_below_the_beginning_has_expired() {
    let lost = |expires, begin| {
        let mut story = Story::new().stores([0, 10], m(1), 5).polls([50, 60], None, &[]);
        story.plan.expires = expires;
        begins_at(story, [20, 30], begin).drains(70).shows(log::check)
    };
    assert_eq!(lost(true, 6), []);
    assert_eq!(lost(true, 5), [(Kind::LostWrite, 1)]);
    assert_eq!(lost(false, 6), [(Kind::LostWrite, 1)]);
}

#[test]
fn offsets_follow_real_time() {
    let order = |began, id: Message| {
        let story = Story::new().stores([0, 10], m(1), 9).stores([0, 20], m(2), 3);
        story.stores([began, 100], id, 5).shows(log::check)
    };
    assert_eq!(order(21, m(3)), [(Kind::NonmonotonicSend, 1)]);
    assert_eq!(order(21, Message::new(2, 1)), [(Kind::RealtimeOrder, 1)]);
    assert_eq!(order(11, m(3)), [(Kind::NonmonotonicSend, 1)]);
    assert_eq!(order(10, m(3)), [], "they were under way at once");
    let same = Story::new().stores([0, 10], m(1), 5).stores([20, 30], m(2), 5);
    assert_eq!(same.shows(log::check), [], "who shares a place is for another checker");
}

#[test]
fn what_was_acknowledged_is_found_by_its_id() {
    let found = |began, offset, id| {
        let late = delayed(m(2), 1);
        let story = Story::new()
            .stores([0, 10], m(1), 0)
            .told([0, 10], late, Answer::Send { offsets: vec![1] })
            .told([began, 99], Call::Lookup { key: 0, id }, Answer::Lookup { offset });
        assert_eq!(story.told_to(log::check).counts["look-ups"], 1);
        story.shows(log::check)
    };
    assert_eq!(found(11, Some(0), m(1)), []);
    assert_eq!(found(11, None, m(1)), [(Kind::IndexLost, 1)]);
    assert_eq!(found(10, None, m(1)), [], "they were under way at once");
    assert_eq!(found(11, None, m(2)), [], "it is not there yet");
    assert_eq!(found(11, None, m(3)), [], "nobody sent it");
    let open = Story::new().asks([0, 10], send(m(1)), unknown());
    let nothing = Answer::Lookup { offset: None };
    let open = open.told([20, 30], Call::Lookup { key: 0, id: m(1) }, nothing);
    assert_eq!(open.shows(log::check), [], "nobody knows whether it is there");
}

#[test]
fn the_end_of_a_queue_lies_between_what_was_acknowledged_and_what_was_sent() {
    let end = |when, offset| {
        let story = Story::new().stores([0, 10], m(1), 2).stores([5, 20], m(2), 0);
        let story = story.asks([6, 30], send(m(3)), unknown()).asks([7, 9], send(m(4)), refused());
        ends_at(story, when, offset).shows(max_offset::check)
    };
    assert_eq!(end([21, 22], 3), []);
    assert_eq!(end([21, 22], 2), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(end([21, 22], 4), [(Kind::PhantomMaxOffset, 1)]);
    assert_eq!(end([11, 12], 2), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(end([10, 12], 2), [], "the first was not acknowledged yet");
    assert_eq!(end([1, 7], 3), []);
    assert_eq!(end([1, 6], 3), []);
    assert_eq!(end([1, 5], 3), [(Kind::PhantomMaxOffset, 1)], "the third was not sent yet");
    // Offsets are dense: as many as were acknowledged have to fit.
    let story = Story::new().stores([0, 1], m(1), 0).stores([0, 1], m(2), 1);
    let story = ends_at(story.stores([0, 1], m(3), 1), [2, 3], 2);
    assert_eq!(story.shows(max_offset::check), [(Kind::StaleMaxOffset, 1)]);
}

#[test]
fn the_end_of_a_queue_never_goes_back() {
    let back = |began, offset| {
        let mut story = Story::new();
        for nth in 0..9 {
            story = story.asks([0, 1], send(m(nth)), unknown());
        }
        let story = ends_at(ends_at(ends_at(story, [2, 5], 2), [2, 10], 5), [2, 20], 3);
        ends_at(story, [began, 100], offset).shows(max_offset::check)
    };
    assert_eq!(back(21, 5), []);
    assert_eq!(back(21, 4), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(back(11, 4), [(Kind::StaleMaxOffset, 1)]);
    assert_eq!(back(10, 4), [], "they were asked for at once");
}

#[test]
fn a_queue_begins_with_its_first_message_unless_that_expires() {
    let begin = |expires, offset| {
        let mut story = begins_at(Story::new().stores([0, 1], m(1), 0), [2, 3], offset);
        story.plan.expires = expires;
        assert_eq!(story.told_to(max_offset::check).counts["min offsets"], 1);
        story.shows(max_offset::check)
    };
    assert_eq!(begin(false, 0), []);
    assert_eq!(begin(false, 1), [(Kind::MinOffset, 1)]);
    assert_eq!(begin(true, 1), []);
    assert_eq!(begin(true, 2), [(Kind::MinOffset, 1)], "it cannot begin behind its end");
    let mut back = begins_at(Story::new().stores([0, 1], m(1), 0), [2, 3], 1);
    back.plan.expires = true;
    assert_eq!(begins_at(back, [4, 5], 0).shows(max_offset::check), [(Kind::MinOffset, 1)]);
}

#[test]
fn an_answer_that_failed_is_none() {
    let story = Story::new().stores([0, 1], m(1), 0);
    let story = story.asks([2, 3], Call::MaxOffset { key: 0 }, refused());
    let finding = story.told_to(max_offset::check);
    assert_eq!(finding.counts.get("max offsets"), None);
    let poll = Call::Poll { key: 0, from: Some(0), group: None };
    assert_eq!(story.asks([4, 5], poll, refused()).told_to(poll::check).counts.len(), 0);
}
