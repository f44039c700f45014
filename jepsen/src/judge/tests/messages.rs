//! Tests of the message checker: every message was sent and has one position.

use super::story::{Story, half, message as m, refused, send, unknown};
use crate::history::{Answer, Call, Delivery, Group, Observation};
use crate::judge::{Kind, messages};

fn shows(story: &Story) -> Vec<(Kind, u64)> {
    story.shows(messages::check)
}

#[test]
fn what_is_read_was_sent_there_and_before() {
    let sent = Story::new().stores([10, 20], m(1), 0);
    assert_eq!(shows(&sent.clone().polls([5, 10], None, &[(0, m(1))])), []);
    assert_eq!(shows(&sent.clone().polls([5, 9], None, &[(0, m(1))])), [(Kind::Phantom, 1)]);
    // Each is told once, however often it is read.
    let refusal = Story::new().asks([0, 1], send(m(2)), refused());
    let read = |story: Story, id| {
        story.polls([30, 40], None, &[(3, id)]).polls([50, 60], None, &[(3, id)])
    };
    assert_eq!(shows(&read(refusal, m(2))), [(Kind::AbortedRead, 1)]);
    assert_eq!(shows(&read(Story::new(), m(3))), [(Kind::Phantom, 1)]);
    let elsewhere = Call::Send { key: 1, ids: vec![m(4)], message_group: None, deliver_at: None };
    let elsewhere = Story::new().asks([0, 1], elsewhere, unknown());
    assert_eq!(shows(&read(elsewhere, m(4))), [(Kind::Phantom, 1)]);
    let early = Story::new().asks([100, 101], send(m(5)), unknown());
    assert_eq!(shows(&read(early, m(5))), [(Kind::Phantom, 1)]);
}

#[test]
fn a_body_that_was_changed_is_seen_wherever_it_is_read() {
    let corrupt = vec![String::from("a flipped bit")];
    let poll = Answer::Poll { entries: vec![], corrupt: corrupt.clone() };
    let received = Answer::Receive { deliveries: vec![], corrupt };
    let call = Call::Poll { key: 0, from: None, group: None };
    let story = Story::new().told([0, 1], call, poll);
    let call = story.receive(None);
    assert_eq!(shows(&story.told([2, 3], call, received)), [(Kind::CorruptPayload, 2)]);
}

#[test]
fn attempts_count_from_one() {
    let came = |attempt| {
        shows(&Story::new().stores([0, 1], m(1), 0).gets_as([2, 3], None, attempt, &[m(1)]))
    };
    assert_eq!(came(1), []);
    assert_eq!(came(0), [(Kind::NoAttempt, 1)]);
}

#[test]
fn a_place_holds_one_message() {
    let story = Story::new().stores([0, 1], m(1), 0).asks([0, 1], send(m(2)), unknown());
    let one = story.polls([10, 20], None, &[(0, m(1))]).polls([10, 20], None, &[(0, m(1))]);
    assert_eq!(shows(&one), []);
    let two = one.polls([30, 40], None, &[(0, m(2))]).polls([50, 60], None, &[(0, m(2))]);
    assert_eq!(shows(&two), [(Kind::InconsistentOffset, 1)]);
}

#[test]
fn each_lite_topic_has_its_own_offsets() {
    let both_at_0 = |topic: &str, groups: [&str; 2]| {
        let mut story = Story::new();
        story.plan.keys[0].topic = topic.into();
        for (nth, group) in (1..).zip(groups) {
            let message_group = Some(group.into());
            let call = Call::Send { key: 0, ids: vec![m(nth)], message_group, deliver_at: None };
            story = story.told([0, 1], call, Answer::Send { offsets: vec![0] });
        }
        shows(&story)
    };
    assert_eq!(both_at_0("lite-0", ["a", "b"]), []);
    assert_eq!(both_at_0("lite-0", ["a", "a"]), [(Kind::InconsistentOffset, 1)]);
    assert_eq!(both_at_0("fifo-0", ["a", "b"]), [(Kind::InconsistentOffset, 1)]);
}

#[test]
fn a_message_lies_where_the_acknowledgement_said() {
    let acked = || Story::new().stores([0, 10], m(1), 1);
    assert_eq!(shows(&acked().stores([20, 30], m(1), 1)), []);
    assert_eq!(shows(&acked().stores([20, 30], m(1), 2)), [(Kind::OffsetMismatch, 1)]);
    let read = acked().polls([20, 30], None, &[(2, m(1))]);
    assert_eq!(shows(&read), [(Kind::OffsetMismatch, 1)]);
    let again = read.clone().polls([40, 50], None, &[(2, m(1))]);
    assert_eq!(shows(&again), [(Kind::OffsetMismatch, 1)]);
    let twice = read.polls([40, 50], None, &[(3, m(1)), (4, m(9))]);
    let found = shows(&twice.asks([0, 1], send(m(9)), unknown()));
    assert_eq!(found, [(Kind::Duplicate, 1), (Kind::OffsetMismatch, 2)]);
    let what = |story: Story| {
        let finding = story.told_to(messages::check);
        finding.anomalies[&Kind::OffsetMismatch].examples[0].what.clone()
    };
    let again = what(acked().stores([20, 30], m(1), 2));
    assert!(again.ends_with("was acknowledged at 1 and again at 2"), "{again}");
    let read = what(acked().polls([20, 30], None, &[(2, m(1))]));
    assert!(read.ends_with("was acknowledged at 1 and lies at 2"), "{read}");
    let first = Story::new().polls([0, 8], None, &[(2, m(1))]);
    let first = what(first.stores([5, 10], m(1), 1));
    assert!(first.ends_with("was acknowledged at 1 and lies at 2"), "{first}");
    let looked_up = Call::Lookup { key: 0, id: m(1) };
    let found = acked().told([20, 30], looked_up, Answer::Lookup { offset: Some(5) });
    assert_eq!(shows(&found), [(Kind::OffsetMismatch, 1)]);
}

#[test]
fn a_repetition_is_known_for_as_long_as_that_is_promised() {
    let twice = |second: u64| {
        let story = Story::new().asks([1_000, 1_001], send(m(1)), unknown());
        let story = story.asks([second, second + 1], send(m(1)), unknown());
        story.polls([second + 2, second + 3], None, &[(0, m(1)), (1, m(1))])
    };
    assert_eq!(shows(&twice(601_000)), [(Kind::Duplicate, 1)]);
    let late = twice(601_001).told_to(messages::check);
    assert_eq!((late.anomalies.len(), late.counts["repeated beyond the window"]), (0, 1));
    let half = half(m(2));
    let committed = Story::new().told([0, 1], half, Answer::Prepare {});
    let committed = committed.polls([2, 3], None, &[(0, m(2)), (1, m(2))]);
    assert_eq!(shows(&committed), [(Kind::DoubleCommit, 1)]);
}

#[test]
fn a_delivery_may_say_that_it_lies_in_another_queue() {
    let delivery = |key| Delivery { id: m(1), offset: Some(0), key, handle: 1, attempt: 1 };
    let came = |key| {
        let story = Story::new().stores([0, 1], m(1), 0);
        let answer = Answer::Receive { deliveries: vec![delivery(key)], corrupt: vec![] };
        let call = story.receive(None);
        shows(&story.told([2, 3], call, answer))
    };
    assert_eq!(came(None), []);
    assert_eq!(came(Some(0)), []);
    assert_eq!(came(Some(1)), [(Kind::Phantom, 1)]);
}

#[test]
fn a_queue_that_was_read_to_its_end_has_no_hole() {
    let read = |offsets: [u64; 2], begin| {
        let mut story = Story::new();
        let entries = offsets.map(|at| (at, m(u32::try_from(at).unwrap())));
        for (_, id) in entries {
            story = story.asks([0, 1], send(id), unknown());
        }
        let begin = Answer::MinOffset { offset: begin };
        story.polls([2, 3], None, &entries).told([4, 5], Call::MinOffset { key: 0 }, begin)
    };
    let drained_key = Observation::DrainedKey { key: 0 };
    for (offsets, begin, holes) in
        [([0, 1], 0, 0), ([1, 2], 0, 1), ([1, 2], 1, 0), ([0, 2], 0, 1), ([2, 4], 3, 1)]
    {
        let story = read(offsets, begin);
        let gaps: Vec<_> = (0..holes).map(|_| (Kind::Gap, 1)).collect();
        assert_eq!(shows(&story), [], "it was not read to its end");
        assert_eq!(shows(&story.sees(9, drained_key.clone())), gaps, "{offsets:?} from {begin}");
    }
    // Or by all groups that read it.
    let mut story = read([0, 2], 0);
    let audit = Group { name: "audit".into(), keys: vec![0], ..Group::default() };
    story.plan.groups.push(audit);
    story.plan.groups.push(Group { name: "others".into(), keys: vec![1], ..Group::default() });
    let drained = |group: &str| Observation::DrainedGroup { group: group.into() };
    let one = story.sees(9, drained("audit"));
    assert_eq!(shows(&one), []);
    assert_eq!(shows(&one.sees(9, drained("billing"))), [(Kind::Gap, 1)]);
    let mut nobody = read([0, 2], 0);
    nobody.plan.groups.clear();
    assert_eq!(shows(&nobody), []);
}

#[test]
fn a_batch_lies_there_as_a_whole_or_not_at_all() {
    let batch =
        Call::Send { key: 0, ids: vec![m(1), m(2), m(3)], message_group: None, deliver_at: None };
    let read = |entries: &[(u64, _)]| {
        let story = Story::new().asks([0, 1], batch.clone(), unknown());
        let story = story.asks([0, 1], send(m(9)), unknown());
        assert_eq!(story.told_to(messages::check).counts["batches"], 1);
        story.polls([2, 3], None, entries)
    };
    let drained = |story: Story| shows(&story.sees(9, Observation::DrainedKey { key: 0 }));
    assert_eq!(drained(read(&[(0, m(1)), (1, m(2)), (2, m(3))])), []);
    assert_eq!(drained(read(&[])), []);
    assert_eq!(drained(read(&[(0, m(1)), (1, m(2))])), [(Kind::BatchTorn, 1)]);
    assert_eq!(shows(&read(&[(0, m(1)), (1, m(2))])), [], "the third may come yet");
    let apart = read(&[(0, m(1)), (1, m(9)), (2, m(2))]);
    assert_eq!(shows(&apart), [(Kind::BatchTorn, 1)]);
    let refusal = Story::new().asks([0, 1], batch.clone(), refused());
    assert_eq!(refusal.told_to(messages::check).counts.get("batches"), None);
}

#[test]
fn messages_are_counted_by_their_fate() {
    let story = Story::new().stores([0, 1], m(1), 0).asks([2, 3], send(m(2)), refused());
    let story = story.asks([4, 5], send(m(3)), unknown()).asks([6, 7], send(m(4)), unknown());
    let counts = story.told_to(messages::check).counts;
    let fates = ["acknowledged", "refused", "of unknown fate", "messages", "sightings"];
    assert_eq!(fates.map(|fate| counts[fate]), [1, 1, 2, 4, 1]);
}
