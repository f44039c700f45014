//! Tests of the FIFO checker: order within message groups.

use super::builder::{History, message as m, refused, unknown};
use crate::checker::{Kind, fifo};
use crate::history::{Call, Delivery, Message, Outcome, Response};

impl History {
    /// Sends a message of the message group `a`.
    fn orders(self, when: [u64; 2], id: Message, outcome: Outcome) -> Self {
        let message_group = Some("a".into());
        self.op(
            when,
            Call::Send { key: 0, ids: vec![id], message_group, deliver_at: None },
            outcome,
        )
    }

    fn check_fifo(&self) -> Vec<(Kind, u64)> {
        self.anomalies(fifo::check)
    }
}

fn at(offset: u64) -> Outcome {
    Outcome::Ok(Response::Send { offsets: vec![offset] })
}

/// Three messages of one message group.
fn three() -> History {
    let mut run = History::new();
    run.plan.groups[0].fifo = true;
    run.orders([0, 1], m(1), at(0)).orders([2, 3], m(2), at(1)).orders([4, 5], m(3), at(2))
}

#[test]
fn no_message_overtakes_an_unsettled_one() {
    let second = |ended| {
        let run = three().gets([100, 110], &[m(1)]).acks([200, 210], m(1));
        run.gets([150, ended], &[m(2)]).check_fifo()
    };
    assert_eq!(second(200), []);
    assert_eq!(second(199), [(Kind::HolViolation, 1)]);
    let again = three().gets([100, 110], &[m(2)]).gets([2_000, 2_010], &[m(2)]);
    assert_eq!(again.check_fifo(), [(Kind::HolViolation, 1), (Kind::SkipRedelivery, 1)]);
    // The first one is held longer than the second.
    let third =
        three().gets([100, 110], &[m(1), m(2)]).acks([300, 310], m(2)).acks([500, 510], m(1));
    assert_eq!(third.gets([390, 400], &[m(3)]).check_fifo(), [(Kind::HolViolation, 1)]);
}

#[test]
fn one_receive_may_return_several_messages_in_order() {
    let batch = |ids: &[Message]| three().gets([100, 110], ids).check_fifo();
    assert_eq!(batch(&[m(1), m(2), m(3)]), []);
    assert_eq!(batch(&[m(1), m(3)]), [(Kind::HolViolation, 1)]);
    let after_first = |ids: &[Message]| three().acks([50, 60], m(1)).gets([100, 110], ids);
    assert_eq!(after_first(&[m(2), m(1)]).check_fifo(), [(Kind::FifoOrder, 1)]);
    assert_eq!(after_first(&[m(2), m(2)]).check_fifo(), [(Kind::FifoOrder, 1)]);
}

#[test]
fn first_deliveries_are_in_order() {
    let first = |began| {
        // The first message may have been acked, so the second may be delivered.
        let run = three().acks([50, 60], m(1)).gets([100, 110], &[m(2)]);
        run.gets([began, 120], &[m(1)]).check_fifo()
    };
    assert_eq!(first(110), []);
    assert_eq!(first(111), [(Kind::FifoOrder, 1)]);
    let third = three().gets([10, 20], &[m(1)]).acks([30, 40], m(1)).acks([30, 40], m(2));
    let third = third.gets([100, 110], &[m(3)]).gets([111, 120], &[m(2)]);
    assert_eq!(third.check_fifo(), [(Kind::FifoOrder, 1)]);
    let two = three().acks([30, 40], m(1)).acks([30, 40], m(2)).gets([100, 110], &[m(3)]);
    let two = two.gets([111, 120], &[m(1)]).gets([121, 130], &[m(2)]);
    assert_eq!(two.check_fifo(), [(Kind::FifoOrder, 2)]);
    let again = three().gets([10, 20], &[m(1)]).acks([50, 60], m(1)).gets([100, 110], &[m(2)]);
    assert_eq!(again.gets([111, 120], &[m(1)]).check_fifo(), [], "a redelivery");
}

#[test]
fn a_dead_lettered_or_expired_message_does_not_block_its_group() {
    let second = |run: History, ended| run.gets([ended - 1, ended], &[m(2)]).check_fifo();
    let held = [(Kind::HolViolation, 1)];
    assert_eq!(second(three(), 150), held);
    assert_eq!(second(three().dead_letters([900, 910], &[m(1)]), 150), []);
    let delivered = three().gets([100, 110], &[m(1)]).dead_letters([900, 910], &[m(1)]);
    assert_eq!(second(delivered.clone(), 150), []);
    // It cannot have been dead-lettered before its delivery.
    assert_eq!(second(delivered, 99), [(Kind::FifoOrder, 1), (Kind::HolViolation, 1)]);
    // A min offset read at 130 still includes it.
    let begin = |offset| (Call::MinOffset { key: 0 }, Response::MinOffset { offset });
    let (call, first) = begin(0);
    let (_, next) = begin(1);
    let expired = three().ok([130, 140], call.clone(), first).ok([300, 310], call, next);
    assert_eq!(second(expired.clone(), 129), held);
    assert_eq!(second(expired, 130), []);
    // A failed send is not part of the order.
    let mut run = History::new().orders([0, 1], m(1), refused()).orders([2, 3], m(2), at(1));
    run.plan.groups[0].fifo = true;
    let delivery = Delivery { id: m(1), offset: Some(0), key: None, handle: 1, attempt: 1 };
    let came = Response::Receive { deliveries: vec![delivery], corrupt: vec![] };
    let call = run.receive(None);
    assert_eq!(second(run.clone().ok([10, 20], call, came), 150), []);
    let unseen = run.orders([0, 1], m(3), unknown());
    assert_eq!(second(unseen, 150), [], "its offset is unknown");
}

#[test]
fn one_consumer_at_a_time_holds_a_message_group() {
    let owner = Kind::FifoDoubleOwner;
    let held = Kind::HolViolation;
    let second = |client, [began, ended]: [u64; 2]| {
        let run = three().gets([100, 110], &[m(1)]).acks([1_060, 1_070], m(1)).by(client);
        run.gets([began, ended], &[m(2)]).check_fifo()
    };
    assert_eq!(second(2, [500, 1_049]), [(held, 1), (owner, 1)]);
    assert_eq!(second(1, [500, 1_049]), [(held, 1)], "it is the same consumer");
    assert_eq!(second(2, [500, 1_050]), [(held, 1)], "the lease may have expired");
    assert_eq!(second(2, [111, 1_049]), [(held, 1), (owner, 1)]);
    assert_eq!(second(2, [110, 1_049]), [(held, 1)], "the receives are concurrent");
    let acked = |began| {
        let run = three().gets([100, 110], &[m(1)]).acks([began, 700], m(1)).by(2);
        run.gets([500, 510], &[m(2)]).check_fifo()
    };
    assert_eq!(acked(510), []);
    assert_eq!(acked(511), [(held, 1), (owner, 1)]);
    let same = three().gets([100, 110], &[m(1)]).by(2).gets([500, 510], &[m(1)]);
    assert_eq!(same.check_fifo(), [], "the queue checker reports a double lease");
}

#[test]
fn a_retried_receive_gets_the_same_messages() {
    let repeated = |name, ended, ids: &[Message]| {
        let mut run = History::new();
        run.plan.groups[0].fifo = true;
        for nth in 1..=3 {
            run = run.stores([0, 1], m(nth), nth.into());
        }
        let run = run.gets_as([100, 110], Some("a"), 1, &[m(1), m(2)]);
        run.gets_as([ended - 1, ended], Some(name), 1, ids)
    };
    assert_eq!(repeated("a", 500, &[m(2), m(1)]).check_fifo(), []);
    assert_eq!(repeated("b", 500, &[m(3)]).check_fifo(), []);
    assert_eq!(repeated("a", 1_049, &[m(3)]).check_fifo(), [(Kind::AttemptMismatch, 1)]);
    assert_eq!(repeated("a", 1_050, &[m(3)]).check_fifo(), [], "the lease may have expired");
    let finding = repeated("a", 500, &[m(3)]).check(fifo::check);
    assert_eq!(finding.counts["repeated receives"], 1);
    let what = &finding.anomalies[&Kind::AttemptMismatch].examples[0].what;
    assert_eq!(what, "attempt a got 2 messages, and its retry others");
    // After a retry without deliveries, the first messages may have been released.
    let third = repeated("a", 500, &[]).gets_as([600, 610], Some("a"), 1, &[m(3)]);
    assert_eq!(third.check_fifo(), []);
}

#[test]
fn the_head_is_delivered_once_all_earlier_messages_are_settled() {
    let empty = |run: &History, began| run.clone().gets([began, began + 5], &[]).check_fifo();
    let first = three();
    assert_eq!(empty(&first, 3_000), []);
    assert_eq!(empty(&first, 3_001), [(Kind::Stuck, 1)]);
    let second = three().gets([100, 110], &[m(1)]).acks([120, 130], m(1));
    assert_eq!(empty(&second, 3_129), []);
    assert_eq!(empty(&second, 3_130), [(Kind::Stuck, 1)]);
    let dead = three().dead_letters([10, 20], &[m(1)]);
    assert_eq!(empty(&dead, 9_000), [], "the time of dead-lettering is unknown");
}
