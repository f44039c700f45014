//! Tests of the queue checker: complete delivery, exclusive leases, and redelivery until settled.

use super::builder::{
    History, delayed, fault, half, message as m, on_leader, refused, send, unknown,
};
use crate::checker::{Finding, Kind, queue};
use crate::history::{Call, Fault, Group, Message, Observation, Outcome, Response};

impl History {
    /// Changes the invisible duration of a delivery.
    fn changes(self, when: [u64; 2], handle: u64, invisible_ms: u64, outcome: Outcome) -> Self {
        let group = "billing".into();
        let id = m(1);
        self.op(when, Call::ChangeInvisible { group, id, handle, invisible_ms }, outcome)
    }

    fn check_queue(&self) -> Vec<(Kind, u64)> {
        self.anomalies(queue::check)
    }
}

fn stored() -> History {
    History::new().stores([0, 10], m(1), 0)
}

#[test]
fn a_drained_group_has_received_and_acked_every_message() {
    let check_drained = |run: History| run.drains(900).check_queue();
    assert_eq!(check_drained(stored().gets([20, 30], &[m(1)]).acks([40, 50], m(1))), []);
    assert_eq!(check_drained(stored()), [(Kind::LostWrite, 1)]);
    assert_eq!(check_drained(stored().gets([20, 30], &[m(1)])), [(Kind::Forgotten, 1)]);
    let recall = |done| stored().ok([20, 30], Call::Recall { id: m(1) }, Response::Recall { done });
    assert_eq!(check_drained(recall(true)), []);
    assert_eq!(check_drained(recall(false)), [(Kind::LostWrite, 1)]);
    let half = half(m(1));
    assert_eq!(check_drained(History::new().ok([0, 1], half, Response::Prepare {})), []);
    let mut others = stored();
    others.plan.groups[0].keys = vec![1];
    assert_eq!(check_drained(others), [], "it does not read that queue");
    let mut pulls = stored();
    pulls.plan.groups[0].pulls = true;
    assert_eq!(check_drained(pulls), [], "it does not receive");
    let open: Finding = stored().check(queue::check);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1), "the group was not drained");
}

#[test]
fn an_indeterminate_send_may_be_absent_unless_another_group_got_it() {
    let sent = |outcome| History::new().op([0, 10], send(m(1)), outcome);
    let absent = |run: History| {
        let counts = run.drains(900).check(queue::check).counts;
        counts.get("of unknown fate and absent").copied()
    };
    assert_eq!(absent(sent(unknown())), Some(1));
    assert_eq!(absent(sent(refused())), None);
    let mut run = sent(unknown()).gets([20, 30], &[m(1)]).acks([40, 50], m(1));
    let audit = Group { name: "audit".into(), keys: vec![0], ..Group::default() };
    run.plan.groups.push(audit);
    let run = run.observes(60, Observation::DrainedGroup { group: "audit".into() });
    assert_eq!(run.drains(900).check_queue(), [(Kind::Vanished, 1)]);
}

#[test]
fn a_loss_is_classified_by_its_position_among_the_messages_of_its_sender() {
    let lost = |lost: u32| {
        let mut run = History::new().stores([0, 1], Message::new(0, 9), 8);
        run = run.stores([0, 1], Message::new(2, 0), 9);
        for nth in 1..=3 {
            run = run.stores([0, 1], m(nth), nth.into());
        }
        let came: Vec<_> = [Message::new(0, 9), Message::new(2, 0), m(1), m(2), m(3)]
            .into_iter()
            .filter(|id| *id != m(lost))
            .collect();
        let finding = run.gets([5, 6], &came).drains(9).check(queue::check);
        finding.anomalies[&Kind::LostWrite].examples[0].what.clone()
    };
    assert!(lost(1).contains("(prefix "), "{}", lost(1));
    assert!(lost(2).contains("(middle "), "{}", lost(2));
    assert!(lost(3).contains("(postfix "), "{}", lost(3));
}

#[test]
fn an_acked_or_dead_lettered_message_is_not_redelivered() {
    let again = |began| {
        let mut run = stored();
        run.invisible_ms = 1;
        let run = run.gets([20, 30], &[m(1)]).acks([40, 50], m(1));
        run.gets([began, 60], &[m(1)]).check_queue()
    };
    assert_eq!(again(50), [], "the receive and the ack are concurrent");
    assert_eq!(again(51), [(Kind::RedeliveryAfterAck, 1)]);
    let dead = |began| {
        let mut run = stored();
        run.invisible_ms = 1;
        let run = run.gets([20, 30], &[m(1)]).dead_letters([40, 50], &[m(1)]);
        run.gets([began, 60], &[m(1)]).check_queue()
    };
    assert_eq!(dead(50), []);
    assert_eq!(dead(51), [(Kind::RedeliveryAfterDeadLetter, 1)]);
}

#[test]
fn deliveries_after_an_ack_attempt_are_counted() {
    let counted = |outcome, ended| {
        let call = Call::Ack { group: "billing".into(), id: m(1), handle: 0 };
        let run = stored().gets([20, 30], &[m(1)]).op([40, 50], call, outcome);
        let counts = run.gets([35, ended], &[m(1)]).check(queue::check).counts;
        assert_eq!((counts["deliveries"], counts["deliveries beyond the first"]), (2, 1));
        counts["deliveries after an ack was tried"]
    };
    for outcome in [refused(), unknown(), Outcome::Ok(Response::Ack {})] {
        assert_eq!(counted(outcome.clone(), 40), 0);
        assert_eq!(counted(outcome, 41), 1);
    }
}

/// Asserts that a message delivered at 100 may be redelivered from `at`, and no earlier.
fn assert_free_from(at: u64, held: impl Fn(History) -> History) {
    let again = |ended| {
        let run = held(History::new().gets([100, 110], &[m(1)]).stores([0, 10], m(1), 0));
        run.by(2).gets([ended - 1, ended], &[m(1)]).check_queue()
    };
    // The clock slack.
    let slack = 50;
    assert_eq!(again(at - slack), [], "free from {at}");
    assert_eq!(again(at - slack - 1), [(Kind::DoubleLease, 1)], "held until {at}");
}

#[test]
fn a_lease_is_exclusive_for_its_invisible_duration() {
    assert_free_from(1_100, |run| run);
    let changed = |handle| Outcome::Ok(Response::ChangeInvisible { handle });
    assert_free_from(700, |run| run.changes([200, 210], 0, 500, changed(77)));
    assert_free_from(5_200, |run| run.changes([200, 210], 0, 5_000, changed(77)));
    assert_free_from(800, |run| {
        let longer = run.changes([200, 210], 0, 5_000, changed(77));
        longer.changes([300, 310], 77, 500, changed(78))
    });
    // An indeterminate change may shorten the lease, but does not definitely extend it.
    assert_free_from(700, |run| run.changes([200, 210], 0, 500, unknown()));
    assert_free_from(1_100, |run| run.changes([200, 210], 0, 5_000, unknown()));
    assert_free_from(1_100, |run| run.changes([200, 210], 0, 500, refused()));
    // During a leader fault, the error may be that of a retry.
    assert_free_from(700, |run| {
        let hit = run.inject(&on_leader("kill"), [205, 205, 206]).ready(207);
        hit.changes([200, 210], 0, 500, refused())
    });
    // A clock jump on a leader adds to the slack.
    assert_free_from(1_000, |run| {
        let jump = Fault { skew_ms: Some(100), ..on_leader("clock-bump") };
        run.inject(&jump, [300, 300, 400]).ready(500)
    });
}

#[test]
fn a_change_invoked_after_a_redelivery_does_not_explain_it() {
    let with_change_at = |began| {
        let run = stored().gets([100, 110], &[m(1)]);
        let released = Outcome::Ok(Response::ChangeInvisible { handle: 77 });
        let run = run.changes([began, 600], 2, 0, released);
        run.by(2).gets([490, 500], &[m(1)]).check_queue()
    };
    assert_eq!(with_change_at(500), [(Kind::DoubleLease, 1)]);
    assert_eq!(with_change_at(499), []);
}

#[test]
fn deliveries_keep_their_real_time_order() {
    let second = |began| {
        let mut run = stored().gets([100, 110], &[m(1)]);
        run.invisible_ms = 1;
        run.gets([began, 120], &[m(1)]).check_queue()
    };
    assert_eq!(second(110), [], "it may have been first, and expired");
    assert_eq!(second(111), [(Kind::DoubleLease, 1)]);
}

#[test]
fn a_retried_receive_may_release_its_messages() {
    let again = |name: Option<&str>| {
        let run = stored().stores([0, 10], m(2), 1).stores([0, 10], m(3), 2);
        let run = run.gets([50, 60], &[m(3)]).gets_as([100, 110], Some("a"), 1, &[m(1), m(2)]);
        let run = run.gets_as([200, 210], name, 1, &[]);
        run.by(2).gets([300, 310], &[m(2)]).check_queue()
    };
    assert_eq!(again(Some("a")), []);
    assert_eq!(again(Some("b")), [(Kind::DoubleLease, 1)]);
}

#[test]
fn beyond_64_deliveries_only_neighbours_are_compared() {
    let deliveries = |count: u64| {
        let mut run = stored().gets([100, 105], &[m(1)]);
        run.invisible_ms = 1;
        for nth in 1..count {
            run = run.gets([100 + nth * 10, 105 + nth * 10], &[m(1)]);
        }
        run.check_queue()
    };
    assert_eq!(deliveries(64), [(Kind::DoubleLease, 63)]);
    assert_eq!(deliveries(65), [(Kind::DoubleLease, 1)]);
}

#[test]
fn a_message_is_dead_lettered_after_max_attempts() {
    let dead_lettered = |attempts: u32, more: &dyn Fn(History) -> History| {
        let mut run = stored();
        run.plan.groups[0].max_attempts = Some(3);
        run.invisible_ms = 1;
        for attempt in 1..=attempts {
            let at = u64::from(attempt) * 5_000;
            run = run.gets_as([at, at + 10], None, attempt, &[m(1)]);
        }
        let run = more(run).dead_letters([40_000, 40_010], &[m(1)]);
        assert_eq!(run.check(queue::check).counts["dead letters"], 1);
        run.check_queue()
    };
    let early = [(Kind::DeadLetterEarly, 1)];
    assert_eq!(dead_lettered(3, &|run| run), []);
    assert_eq!(dead_lettered(2, &|run| run), early);
    assert_eq!(dead_lettered(4, &|run| run), [(Kind::DeadLetterLate, 1)]);
    // An indeterminate receive in between may have been the third delivery.
    let and = |when: [u64; 2], outcome: Outcome| {
        dead_lettered(2, &|run| {
            let call = run.receive(None);
            run.op(when, call, outcome.clone())
        })
    };
    assert_eq!(and([6_000, 7_000], unknown()), [], "it may have arrived late");
    assert_eq!(and([6_000, 6_999], unknown()), early);
    assert_eq!(and([40_009, 40_050], unknown()), []);
    assert_eq!(and([40_010, 40_050], unknown()), early);
    assert_eq!(and([30_000, 30_010], refused()), early);
    let empty = || Outcome::Ok(Response::Receive { deliveries: vec![], corrupt: vec![] });
    assert_eq!(and([30_000, 30_010], empty()), early);
    let hit = dead_lettered(2, &|run| {
        let call = run.receive(None);
        let run = run.op([30_000, 30_010], call, empty());
        run.inject(&on_leader("kill"), [30_005, 30_005, 30_006]).ready(30_007)
    });
    assert_eq!(hit, [], "the access point may have retried");
}

#[test]
fn max_attempts_requires_a_read_of_the_dead_letter_queue() {
    let mut run = stored().gets([20, 30], &[m(1)]);
    run.plan.groups[0].max_attempts = Some(1);
    let unread = run.clone().drains(900).check(queue::check);
    assert_eq!((unread.anomalies.len(), unread.doubts.len()), (0, 1));
    assert_eq!(run.clone().dead_letters([40, 50], &[m(1)]).drains(900).check_queue(), []);
    let read = run.dead_letters([40, 50], &[]).drains(900);
    assert_eq!(read.check_queue(), [(Kind::Forgotten, 1)]);
}

/// Asserts that an empty receive is an anomaly from `at`, and no earlier.
fn assert_ready_from(at: u64, run: &History) {
    let empty = |began| run.clone().gets([began, began + 5], &[]).check_queue();
    assert_eq!(empty(at), [(Kind::Stuck, 1)], "ready at {at}");
    assert_eq!(empty(at - 1), [], "not before {at}");
}

#[test]
fn a_ready_message_is_delivered() {
    assert_ready_from(3_010, &stored());
    // After its invisible duration, counted from the latest possible start.
    assert_ready_from(4_030, &stored().gets([20, 30], &[m(1)]));
    let longer = |outcome| stored().gets([20, 30], &[m(1)]).changes([40, 50], 2, 2_000, outcome);
    assert_ready_from(5_050, &longer(Outcome::Ok(Response::ChangeInvisible { handle: 77 })));
    let open = longer(unknown()).gets([9_000, 9_005], &[]);
    assert_eq!(open.check_queue(), [], "the end of the lease is unknown");
    // After a fault, counted from when the cluster is ready.
    assert_ready_from(4_500, &stored().inject(&fault("kill", "n2"), [500, 500, 900]).ready(1_500));
    // An indeterminate receive may have leased it.
    let taken = |run: History| {
        let call = Call::Receive {
            group: "billing".into(),
            key: 0,
            invisible_ms: 1_000,
            wait_ms: 20,
            attempt_id: None,
        };
        run.op([100, 200], call, unknown())
    };
    assert_ready_from(4_220, &taken(stored()));
    let mut after = taken(stored());
    after.invisible_ms = 1;
    let call = after.receive(None);
    assert_ready_from(4_220, &after.op([300, 310], call, unknown()));
}

#[test]
fn a_message_is_not_stuck_after_its_last_attempt() {
    let mut run = stored().gets([20, 30], &[m(1)]).gets([9_000, 9_005], &[]);
    run.plan.groups[0].max_attempts = Some(2);
    assert_eq!(run.check_queue(), [(Kind::Stuck, 1)]);
    run.plan.groups[0].max_attempts = Some(1);
    assert_eq!(run.check_queue(), []);
}

#[test]
fn an_empty_receive_counts_only_while_the_message_was_visible() {
    let empty = |run: History| run.gets([3_010, 3_015], &[]);
    assert_eq!(empty(stored().acks([3_015, 3_020], m(1))).check_queue(), [(Kind::Stuck, 1)]);
    assert_eq!(empty(stored().acks([3_014, 3_020], m(1))).check_queue(), []);
    let came = |began| empty(stored().gets([began, 3_030], &[m(1)])).check_queue();
    assert_eq!(came(3_015), [(Kind::Stuck, 1)]);
    assert_eq!(came(3_014), []);
    let another = |began| {
        let call = stored().receive(None);
        empty(stored().op([began, 3_030], call, unknown())).check_queue()
    };
    assert_eq!(another(3_015), [(Kind::Stuck, 1)]);
    assert_eq!(another(3_014), [], "another receive may have leased it");
    // A receive of other messages does not count, and an earlier receive may complete later.
    let other = stored().stores([0, 10], m(2), 1).gets([3_010, 3_015], &[m(2)]);
    assert_eq!(other.acks([3_016, 3_017], m(2)).check_queue(), []);
    let two = stored().gets([3_010, 9_000], &[]).gets([3_020, 3_025], &[]);
    let two = two.acks([3_030, 3_040], m(1));
    assert_eq!(two.check(queue::check).counts["empty receives that count"], 4, "of two queues");
    assert_eq!(two.check_queue(), [(Kind::Stuck, 1)]);
}

#[test]
fn a_message_that_need_not_be_visible_is_not_stuck() {
    let empty = |run: History| run.gets([9_000, 9_005], &[]).check_queue();
    assert_eq!(empty(stored()), [(Kind::Stuck, 1)]);
    let late = delayed(m(1), 1);
    let answer = Response::Send { offsets: vec![0] };
    assert_eq!(empty(History::new().ok([0, 10], late, answer)), []);
    assert_eq!(empty(History::new().op([0, 10], send(m(1)), unknown())), []);
    assert_eq!(empty(stored().dead_letters([20, 30], &[m(1)])), []);
    let mut ordered = stored();
    ordered.plan.groups[0].fifo = true;
    assert_eq!(empty(ordered), [], "the FIFO checker covers ordered groups");
}
