//! Tests of the queue checker: complete delivery, exclusive leases, and redelivery until settled.

use super::story::{Story, delayed, fault, half, leaders, message as m, refused, send, unknown};
use crate::history::{Answer, Call, Fault, Group, Message, Observation, Outcome};
use crate::judge::{Finding, Kind, queue};

impl Story {
    /// The invisible time of a delivery changes.
    fn changes(self, when: [u64; 2], handle: u64, invisible_ms: u64, outcome: Outcome) -> Self {
        let (group, id) = ("billing".into(), m(1));
        self.asks(when, Call::ChangeInvisible { group, id, handle, invisible_ms }, outcome)
    }

    fn shows_of_queue(&self) -> Vec<(Kind, u64)> {
        self.shows(queue::check)
    }
}

fn stored() -> Story {
    Story::new().stores([0, 10], m(1), 0)
}

#[test]
fn who_receives_to_the_end_gets_everything_and_deals_with_it() {
    let shows = |story: Story| story.drains(900).shows_of_queue();
    assert_eq!(shows(stored().gets([20, 30], &[m(1)]).acks([40, 50], m(1))), []);
    assert_eq!(shows(stored()), [(Kind::LostWrite, 1)]);
    assert_eq!(shows(stored().gets([20, 30], &[m(1)])), [(Kind::Forgotten, 1)]);
    let recall = |done| stored().told([20, 30], Call::Recall { id: m(1) }, Answer::Recall { done });
    assert_eq!(shows(recall(true)), []);
    assert_eq!(shows(recall(false)), [(Kind::LostWrite, 1)]);
    let half = half(m(1));
    assert_eq!(shows(Story::new().told([0, 1], half, Answer::Prepare {})), []);
    let mut others = stored();
    others.plan.groups[0].keys = vec![1];
    assert_eq!(shows(others), [], "it does not read that queue");
    let mut pulls = stored();
    pulls.plan.groups[0].pulls = true;
    assert_eq!(shows(pulls), [], "it does not receive");
    let open: Finding = stored().told_to(queue::check);
    assert_eq!((open.anomalies.len(), open.doubts.len()), (0, 1), "nobody read to the end");
}

#[test]
fn what_may_not_have_happened_need_not_come_unless_another_group_got_it() {
    let sent = |outcome| Story::new().asks([0, 10], send(m(1)), outcome);
    let absent = |story: Story| {
        let counts = story.drains(900).told_to(queue::check).counts;
        counts.get("of unknown fate and absent").copied()
    };
    assert_eq!(absent(sent(unknown())), Some(1));
    assert_eq!(absent(sent(refused())), None);
    let mut story = sent(unknown()).gets([20, 30], &[m(1)]).acks([40, 50], m(1));
    let audit = Group { name: "audit".into(), keys: vec![0], ..Group::default() };
    story.plan.groups.push(audit);
    let story = story.sees(60, Observation::DrainedGroup { group: "audit".into() });
    assert_eq!(story.drains(900).shows_of_queue(), [(Kind::Vanished, 1)]);
}

#[test]
fn a_loss_is_told_by_its_place_among_those_of_its_sender() {
    let lost = |lost: u32| {
        let mut story = Story::new().stores([0, 1], Message::new(0, 9), 8);
        story = story.stores([0, 1], Message::new(2, 0), 9);
        for nth in 1..=3 {
            story = story.stores([0, 1], m(nth), nth.into());
        }
        let came: Vec<_> = [Message::new(0, 9), Message::new(2, 0), m(1), m(2), m(3)]
            .into_iter()
            .filter(|id| *id != m(lost))
            .collect();
        let finding = story.gets([5, 6], &came).drains(9).told_to(queue::check);
        finding.anomalies[&Kind::LostWrite].examples[0].what.clone()
    };
    assert!(lost(1).contains("(prefix "), "{}", lost(1));
    assert!(lost(2).contains("(middle "), "{}", lost(2));
    assert!(lost(3).contains("(postfix "), "{}", lost(3));
}

#[test]
fn what_was_dealt_with_does_not_come_again() {
    let again = |began| {
        let mut story = stored();
        story.invisible_ms = 1;
        let story = story.gets([20, 30], &[m(1)]).acks([40, 50], m(1));
        story.gets([began, 60], &[m(1)]).shows_of_queue()
    };
    assert_eq!(again(50), [], "its receive had begun before");
    assert_eq!(again(51), [(Kind::RedeliveryAfterAck, 1)]);
    let buried = |began| {
        let mut story = stored();
        story.invisible_ms = 1;
        let story = story.gets([20, 30], &[m(1)]).buries([40, 50], &[m(1)]);
        story.gets([began, 60], &[m(1)]).shows_of_queue()
    };
    assert_eq!(buried(50), []);
    assert_eq!(buried(51), [(Kind::RedeliveryAfterDeadLetter, 1)]);
}

#[test]
fn deliveries_that_nobody_wanted_are_counted() {
    let unwanted = |outcome, ended| {
        let call = Call::Ack { group: "billing".into(), id: m(1), handle: 0 };
        let story = stored().gets([20, 30], &[m(1)]).asks([40, 50], call, outcome);
        let counts = story.gets([35, ended], &[m(1)]).told_to(queue::check).counts;
        assert_eq!((counts["deliveries"], counts["deliveries beyond the first"]), (2, 1));
        counts["deliveries after an ack was tried"]
    };
    for outcome in [refused(), unknown(), Outcome::Ok(Answer::Ack {})] {
        assert_eq!(unwanted(outcome.clone(), 40), 0);
        assert_eq!(unwanted(outcome, 41), 1);
    }
}

/// A message that was delivered at 100 may come again at this time, and not before.
fn assert_free_from(at: u64, held: impl Fn(Story) -> Story) {
    let again = |ended| {
        let story = held(Story::new().gets([100, 110], &[m(1)]).stores([0, 10], m(1), 0));
        story.by(2).gets([ended - 1, ended], &[m(1)]).shows_of_queue()
    };
    // Two readings of time may differ by so much.
    let slack = 50;
    assert_eq!(again(at - slack), [], "free from {at}");
    assert_eq!(again(at - slack - 1), [(Kind::DoubleLease, 1)], "held until {at}");
}

#[test]
fn a_message_is_with_one_consumer_for_its_invisible_time() {
    assert_free_from(1_100, |story| story);
    let changed = |handle| Outcome::Ok(Answer::ChangeInvisible { handle });
    assert_free_from(700, |story| story.changes([200, 210], 0, 500, changed(77)));
    assert_free_from(5_200, |story| story.changes([200, 210], 0, 5_000, changed(77)));
    assert_free_from(800, |story| {
        let longer = story.changes([200, 210], 0, 5_000, changed(77));
        longer.changes([300, 310], 77, 500, changed(78))
    });
    // What may have happened may have made it shorter, and not longer for certain.
    assert_free_from(700, |story| story.changes([200, 210], 0, 500, unknown()));
    assert_free_from(1_100, |story| story.changes([200, 210], 0, 5_000, unknown()));
    assert_free_from(1_100, |story| story.changes([200, 210], 0, 500, refused()));
    // A refusal may be that of a second attempt, if the leader was hit meanwhile.
    assert_free_from(700, |story| {
        let hit = story.breaks(&leaders("kill"), [205, 205, 206]).ready(207);
        hit.changes([200, 210], 0, 500, refused())
    });
    // While a clock that the log may have followed was wrong, nobody can tell so exactly.
    assert_free_from(1_000, |story| {
        let jump = Fault { skew_ms: Some(100), ..leaders("clock-bump") };
        story.breaks(&jump, [300, 300, 400]).ready(500)
    });
}

#[test]
fn a_change_that_came_after_a_delivery_did_not_cause_it() {
    let with_change_at = |began| {
        let story = stored().gets([100, 110], &[m(1)]);
        let given_back = Outcome::Ok(Answer::ChangeInvisible { handle: 77 });
        let story = story.changes([began, 600], 2, 0, given_back);
        story.by(2).gets([490, 500], &[m(1)]).shows_of_queue()
    };
    assert_eq!(with_change_at(500), [(Kind::DoubleLease, 1)]);
    assert_eq!(with_change_at(499), []);
}

#[test]
fn the_later_of_two_deliveries_cannot_have_come_first() {
    let second = |began| {
        let mut story = stored().gets([100, 110], &[m(1)]);
        story.invisible_ms = 1;
        story.gets([began, 120], &[m(1)]).shows_of_queue()
    };
    assert_eq!(second(110), [], "it may have been the first, and over");
    assert_eq!(second(111), [(Kind::DoubleLease, 1)]);
}

#[test]
fn who_repeats_a_receive_may_lose_what_it_got() {
    let again = |name: Option<&str>| {
        let story = stored().stores([0, 10], m(2), 1).stores([0, 10], m(3), 2);
        let story = story.gets([50, 60], &[m(3)]).gets_as([100, 110], Some("a"), 1, &[m(1), m(2)]);
        let story = story.gets_as([200, 210], name, 1, &[]);
        story.by(2).gets([300, 310], &[m(2)]).shows_of_queue()
    };
    assert_eq!(again(Some("a")), []);
    assert_eq!(again(Some("b")), [(Kind::DoubleLease, 1)]);
}

#[test]
fn of_very_many_deliveries_only_neighbours_are_compared() {
    let deliveries = |count: u64| {
        let mut story = stored().gets([100, 105], &[m(1)]);
        story.invisible_ms = 1;
        for nth in 1..count {
            story = story.gets([100 + nth * 10, 105 + nth * 10], &[m(1)]);
        }
        story.shows_of_queue()
    };
    assert_eq!(deliveries(64), [(Kind::DoubleLease, 63)]);
    assert_eq!(deliveries(65), [(Kind::DoubleLease, 1)]);
}

#[test]
fn a_message_is_given_up_after_as_many_deliveries_as_were_asked_for() {
    let given_up = |attempts: u32, more: &dyn Fn(Story) -> Story| {
        let mut story = stored();
        story.plan.groups[0].max_attempts = Some(3);
        story.invisible_ms = 1;
        for attempt in 1..=attempts {
            let at = u64::from(attempt) * 5_000;
            story = story.gets_as([at, at + 10], None, attempt, &[m(1)]);
        }
        let story = more(story).buries([40_000, 40_010], &[m(1)]);
        assert_eq!(story.told_to(queue::check).counts["dead letters"], 1);
        story.shows_of_queue()
    };
    let early = [(Kind::DeadLetterEarly, 1)];
    assert_eq!(given_up(3, &|story| story), []);
    assert_eq!(given_up(2, &|story| story), early);
    assert_eq!(given_up(4, &|story| story), [(Kind::DeadLetterLate, 1)]);
    // A receive whose answer nobody has may have been the third, if it came between.
    let and = |when: [u64; 2], outcome: Outcome| {
        given_up(2, &|story| {
            let call = story.receive(None);
            story.asks(when, call, outcome.clone())
        })
    };
    assert_eq!(and([6_000, 7_000], unknown()), [], "it may have arrived late");
    assert_eq!(and([6_000, 6_999], unknown()), early);
    assert_eq!(and([40_009, 40_050], unknown()), []);
    assert_eq!(and([40_010, 40_050], unknown()), early);
    assert_eq!(and([30_000, 30_010], refused()), early);
    let nothing = || Outcome::Ok(Answer::Receive { deliveries: vec![], corrupt: vec![] });
    assert_eq!(and([30_000, 30_010], nothing()), early);
    let hit = given_up(2, &|story| {
        let call = story.receive(None);
        let story = story.asks([30_000, 30_010], call, nothing());
        story.breaks(&leaders("kill"), [30_005, 30_005, 30_006]).ready(30_007)
    });
    assert_eq!(hit, [], "it may have been asked twice");
}

#[test]
fn where_messages_are_given_up_only_who_read_those_can_tell() {
    let mut story = stored().gets([20, 30], &[m(1)]);
    story.plan.groups[0].max_attempts = Some(1);
    let unread = story.clone().drains(900).told_to(queue::check);
    assert_eq!((unread.anomalies.len(), unread.doubts.len()), (0, 1));
    assert_eq!(story.clone().buries([40, 50], &[m(1)]).drains(900).shows_of_queue(), []);
    let read = story.buries([40, 50], &[]).drains(900);
    assert_eq!(read.shows_of_queue(), [(Kind::Forgotten, 1)]);
}

/// A receive that finds nothing is wrong from this time on, and not before.
fn assert_ready_from(at: u64, story: &Story) {
    let nothing = |began| story.clone().gets([began, began + 5], &[]).shows_of_queue();
    assert_eq!(nothing(at), [(Kind::Stuck, 1)], "ready at {at}");
    assert_eq!(nothing(at - 1), [], "not before {at}");
}

#[test]
fn what_is_ready_is_found() {
    assert_ready_from(3_010, &stored());
    // After its invisible time, counted from the latest moment at which that may have begun.
    assert_ready_from(4_030, &stored().gets([20, 30], &[m(1)]));
    let longer = |outcome| stored().gets([20, 30], &[m(1)]).changes([40, 50], 2, 2_000, outcome);
    assert_ready_from(5_050, &longer(Outcome::Ok(Answer::ChangeInvisible { handle: 77 })));
    let open = longer(unknown()).gets([9_000, 9_005], &[]);
    assert_eq!(open.shows_of_queue(), [], "nobody knows until when");
    // Not sooner than others can have settled after a fault.
    assert_ready_from(4_500, &stored().breaks(&fault("kill", "n2"), [500, 500, 900]).ready(1_500));
    // A receive whose answer is lost may have taken it.
    let taken = |story: Story| {
        let call = Call::Receive {
            group: "billing".into(),
            key: 0,
            invisible_ms: 1_000,
            wait_ms: 20,
            attempt_id: None,
        };
        story.asks([100, 200], call, unknown())
    };
    assert_ready_from(4_220, &taken(stored()));
    let mut after = taken(stored());
    after.invisible_ms = 1;
    let call = after.receive(None);
    assert_ready_from(4_220, &after.asks([300, 310], call, unknown()));
}

#[test]
fn a_receive_that_finds_nothing_proves_something_only_while_the_message_was_there() {
    let nothing = |story: Story| story.gets([3_010, 3_015], &[]);
    assert_eq!(nothing(stored().acks([3_015, 3_020], m(1))).shows_of_queue(), [(Kind::Stuck, 1)]);
    assert_eq!(nothing(stored().acks([3_014, 3_020], m(1))).shows_of_queue(), []);
    let came = |began| nothing(stored().gets([began, 3_030], &[m(1)])).shows_of_queue();
    assert_eq!(came(3_015), [(Kind::Stuck, 1)]);
    assert_eq!(came(3_014), []);
    let another = |began| {
        let call = stored().receive(None);
        nothing(stored().asks([began, 3_030], call, unknown())).shows_of_queue()
    };
    assert_eq!(another(3_015), [(Kind::Stuck, 1)]);
    assert_eq!(another(3_014), [], "another receive may have had it");
    // One that got something else is no proof, and one that began before another may end after it.
    let other = stored().stores([0, 10], m(2), 1).gets([3_010, 3_015], &[m(2)]);
    assert_eq!(other.acks([3_016, 3_017], m(2)).shows_of_queue(), []);
    let two = stored().gets([3_010, 9_000], &[]).gets([3_020, 3_025], &[]);
    let two = two.acks([3_030, 3_040], m(1));
    assert_eq!(two.told_to(queue::check).counts["empty receives that count"], 4, "of two queues");
    assert_eq!(two.shows_of_queue(), [(Kind::Stuck, 1)]);
}

#[test]
fn what_need_not_be_there_yet_is_not_missed() {
    let nothing = |story: Story| story.gets([9_000, 9_005], &[]).shows_of_queue();
    assert_eq!(nothing(stored()), [(Kind::Stuck, 1)]);
    let late = delayed(m(1), 1);
    let answer = Answer::Send { offsets: vec![0] };
    assert_eq!(nothing(Story::new().told([0, 10], late, answer)), []);
    assert_eq!(nothing(Story::new().asks([0, 10], send(m(1)), unknown())), []);
    assert_eq!(nothing(stored().buries([20, 30], &[m(1)])), []);
    let mut ordered = stored();
    ordered.plan.groups[0].fifo = true;
    assert_eq!(nothing(ordered), [], "another checker knows what comes before it");
}
