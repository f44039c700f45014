//! Tests of the FIFO checker: order within message groups.

use super::story::{Story, message as m, refused, unknown};
use crate::history::{Answer, Call, Delivery, Message, Outcome};
use crate::judge::{Kind, fifo};

impl Story {
    /// A message of the message group `a` is sent.
    fn orders(self, when: [u64; 2], id: Message, outcome: Outcome) -> Self {
        let message_group = Some("a".into());
        self.asks(
            when,
            Call::Send { key: 0, ids: vec![id], message_group, deliver_at: None },
            outcome,
        )
    }

    fn shows_of_order(&self) -> Vec<(Kind, u64)> {
        self.shows(fifo::check)
    }
}

fn at(offset: u64) -> Outcome {
    Outcome::Ok(Answer::Send { offsets: vec![offset] })
}

/// Three messages in their order.
fn three() -> Story {
    let mut story = Story::new();
    story.plan.groups[0].fifo = true;
    story.orders([0, 1], m(1), at(0)).orders([2, 3], m(2), at(1)).orders([4, 5], m(3), at(2))
}

#[test]
fn nothing_passes_what_is_not_dealt_with() {
    let second = |ended| {
        let story = three().gets([100, 110], &[m(1)]).acks([200, 210], m(1));
        story.gets([150, ended], &[m(2)]).shows_of_order()
    };
    assert_eq!(second(200), []);
    assert_eq!(second(199), [(Kind::HolViolation, 1)]);
    let again = three().gets([100, 110], &[m(2)]).gets([2_000, 2_010], &[m(2)]);
    assert_eq!(again.shows_of_order(), [(Kind::HolViolation, 1), (Kind::SkipRedelivery, 1)]);
    // The first one is held longer than the second.
    let third =
        three().gets([100, 110], &[m(1), m(2)]).acks([300, 310], m(2)).acks([500, 510], m(1));
    assert_eq!(third.gets([390, 400], &[m(3)]).shows_of_order(), [(Kind::HolViolation, 1)]);
}

#[test]
fn one_receive_may_have_several_in_their_order() {
    let batch = |ids: &[Message]| three().gets([100, 110], ids).shows_of_order();
    assert_eq!(batch(&[m(1), m(2), m(3)]), []);
    assert_eq!(batch(&[m(1), m(3)]), [(Kind::HolViolation, 1)]);
    let after_first = |ids: &[Message]| three().acks([50, 60], m(1)).gets([100, 110], ids);
    assert_eq!(after_first(&[m(2), m(1)]).shows_of_order(), [(Kind::FifoOrder, 1)]);
    assert_eq!(after_first(&[m(2), m(2)]).shows_of_order(), [(Kind::FifoOrder, 1)]);
}

#[test]
fn the_first_deliveries_come_in_order() {
    let first = |began| {
        // Its ack may have happened, so that the second could come.
        let story = three().acks([50, 60], m(1)).gets([100, 110], &[m(2)]);
        story.gets([began, 120], &[m(1)]).shows_of_order()
    };
    assert_eq!(first(110), []);
    assert_eq!(first(111), [(Kind::FifoOrder, 1)]);
    let third = three().gets([10, 20], &[m(1)]).acks([30, 40], m(1)).acks([30, 40], m(2));
    let third = third.gets([100, 110], &[m(3)]).gets([111, 120], &[m(2)]);
    assert_eq!(third.shows_of_order(), [(Kind::FifoOrder, 1)]);
    let two = three().acks([30, 40], m(1)).acks([30, 40], m(2)).gets([100, 110], &[m(3)]);
    let two = two.gets([111, 120], &[m(1)]).gets([121, 130], &[m(2)]);
    assert_eq!(two.shows_of_order(), [(Kind::FifoOrder, 2)]);
    let again = three().gets([10, 20], &[m(1)]).acks([50, 60], m(1)).gets([100, 110], &[m(2)]);
    assert_eq!(again.gets([111, 120], &[m(1)]).shows_of_order(), [], "it came before, too");
}

#[test]
fn what_is_gone_holds_nobody_up() {
    let second = |story: Story, ended| story.gets([ended - 1, ended], &[m(2)]).shows_of_order();
    let held = [(Kind::HolViolation, 1)];
    assert_eq!(second(three(), 150), held);
    assert_eq!(second(three().buries([900, 910], &[m(1)]), 150), []);
    let delivered = three().gets([100, 110], &[m(1)]).buries([900, 910], &[m(1)]);
    assert_eq!(second(delivered.clone(), 150), []);
    // It cannot have been given up before it came.
    assert_eq!(second(delivered, 99), [(Kind::FifoOrder, 1), (Kind::HolViolation, 1)]);
    // Who asked at 130 was told that it still began there.
    let begin = |offset| (Call::MinOffset { key: 0 }, Answer::MinOffset { offset });
    let ((call, first), (_, next)) = (begin(0), begin(1));
    let expired = three().told([130, 140], call.clone(), first).told([300, 310], call, next);
    assert_eq!(second(expired.clone(), 129), held);
    assert_eq!(second(expired, 130), []);
    // One that never happened has no place in the order.
    let mut story = Story::new().orders([0, 1], m(1), refused()).orders([2, 3], m(2), at(1));
    story.plan.groups[0].fifo = true;
    let delivery = Delivery { id: m(1), offset: Some(0), key: None, handle: 1, attempt: 1 };
    let came = Answer::Receive { deliveries: vec![delivery], corrupt: vec![] };
    let call = story.receive(None);
    assert_eq!(second(story.clone().told([10, 20], call, came), 150), []);
    let unseen = story.orders([0, 1], m(3), unknown());
    assert_eq!(second(unseen, 150), [], "nobody knows where it lies");
}

#[test]
fn a_message_group_is_with_one_consumer_at_a_time() {
    let (owner, held) = (Kind::FifoDoubleOwner, Kind::HolViolation);
    let second = |client, [began, ended]: [u64; 2]| {
        let story = three().gets([100, 110], &[m(1)]).acks([1_060, 1_070], m(1)).by(client);
        story.gets([began, ended], &[m(2)]).shows_of_order()
    };
    assert_eq!(second(2, [500, 1_049]), [(held, 1), (owner, 1)]);
    assert_eq!(second(1, [500, 1_049]), [(held, 1)], "it is the same consumer");
    assert_eq!(second(2, [500, 1_050]), [(held, 1)], "its time may be over");
    assert_eq!(second(2, [111, 1_049]), [(held, 1), (owner, 1)]);
    assert_eq!(second(2, [110, 1_049]), [(held, 1)], "they came at once");
    let acked = |began| {
        let story = three().gets([100, 110], &[m(1)]).acks([began, 700], m(1)).by(2);
        story.gets([500, 510], &[m(2)]).shows_of_order()
    };
    assert_eq!(acked(510), []);
    assert_eq!(acked(511), [(held, 1), (owner, 1)]);
    let same = three().gets([100, 110], &[m(1)]).by(2).gets([500, 510], &[m(1)]);
    assert_eq!(same.shows_of_order(), [], "that one message is for another checker");
}

#[test]
fn a_receive_that_is_repeated_gets_the_same() {
    let repeated = |name, ended, ids: &[Message]| {
        let mut story = Story::new();
        story.plan.groups[0].fifo = true;
        for nth in 1..=3 {
            story = story.stores([0, 1], m(nth), nth.into());
        }
        let story = story.gets_as([100, 110], Some("a"), 1, &[m(1), m(2)]);
        story.gets_as([ended - 1, ended], Some(name), 1, ids)
    };
    assert_eq!(repeated("a", 500, &[m(2), m(1)]).shows_of_order(), []);
    assert_eq!(repeated("b", 500, &[m(3)]).shows_of_order(), []);
    assert_eq!(repeated("a", 1_049, &[m(3)]).shows_of_order(), [(Kind::AttemptMismatch, 1)]);
    assert_eq!(repeated("a", 1_050, &[m(3)]).shows_of_order(), [], "its time may be over");
    let finding = repeated("a", 500, &[m(3)]).told_to(fifo::check);
    assert_eq!(finding.counts["repeated receives"], 1);
    let what = &finding.anomalies[&Kind::AttemptMismatch].examples[0].what;
    assert_eq!(what, "attempt a got 2 messages, and then others");
    // If the answer between is missing, the first may have been taken back.
    let third = repeated("a", 500, &[]).gets_as([600, 610], Some("a"), 1, &[m(3)]);
    assert_eq!(third.shows_of_order(), []);
}

#[test]
fn the_head_comes_once_all_before_it_are_dealt_with() {
    let nothing =
        |story: &Story, began| story.clone().gets([began, began + 5], &[]).shows_of_order();
    let first = three();
    assert_eq!(nothing(&first, 3_000), []);
    assert_eq!(nothing(&first, 3_001), [(Kind::Stuck, 1)]);
    let second = three().gets([100, 110], &[m(1)]).acks([120, 130], m(1));
    assert_eq!(nothing(&second, 3_129), []);
    assert_eq!(nothing(&second, 3_130), [(Kind::Stuck, 1)]);
    let buried = three().buries([10, 20], &[m(1)]);
    assert_eq!(nothing(&buried, 9_000), [], "when it was given up is not known");
}
