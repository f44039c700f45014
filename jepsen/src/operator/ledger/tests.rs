//! Each reason excuses the sends that it names, and no others.

use super::Fate::{Delivered, Expired, FilteredOut, Purged, Recalled, Repeat, RolledBack};
use super::*;
use crate::checker::Validity;
use crate::history::Message;
use crate::history::Resolution::{self, Commit, Rollback};
use crate::operator::history::{Event, Protocol};

const TOPIC: &str = "topic";
const GROUP: &str = "group";
const FIRST: Message = Message(1);
const SECOND: Message = Message(2);

/// A history of one consumer group, in which each event takes a millisecond.
#[derive(Clone)]
struct Script(Vec<Line>);

impl Script {
    fn new(mode: Mode) -> Self {
        Self(Vec::new()).event(Event::Consumer { group: GROUP.into(), topic: TOPIC, mode })
    }

    fn now_ms(&self) -> u64 {
        self.0.len() as u64
    }

    fn event(&self, event: Event) -> Self {
        let mut longer = self.clone();
        longer.0.push(Line { ms: self.now_ms(), event });
        longer
    }

    fn entry(&self, entry: Entry) -> Self {
        self.event(Event::Ledger(entry))
    }

    fn send_with(&self, id: Message, edit: impl FnOnce(&mut Attempt)) -> Self {
        let mut send = Attempt {
            id,
            topic: TOPIC,
            key: Some("key".into()),
            tag: "red",
            decision: None,
            protocol: Protocol::Grpc,
            began_ms: self.now_ms(),
            ended_ms: self.now_ms(),
            outcome: Outcome::Ok,
        };
        edit(&mut send);
        self.entry(Entry::Send(send))
    }

    fn send(&self, id: Message) -> Self {
        self.send_with(id, |_| {})
    }

    fn half(&self, id: Message, decision: Resolution) -> Self {
        self.send_with(id, |send| send.decision = Some(decision))
    }

    fn recall(&self, id: Message, outcome: Outcome) -> Self {
        self.entry(Entry::Recall { topic: TOPIC, id, outcome })
    }

    fn purge(&self) -> Self {
        self.entry(Entry::Purge { topic: TOPIC, is_confirmed: true })
    }

    fn deliver(&self, id: Message) -> Self {
        self.event(Event::Delivered {
            group: GROUP.into(),
            broker: None,
            ids: vec![id],
            corrupt: 0,
        })
    }

    fn verdict(&self) -> Verdict {
        let mut verdict = Verdict::new();
        check(&self.event(Event::Drained { group: GROUP.into() }).0, &mut verdict);
        verdict
    }

    #[track_caller]
    fn assert_fates(&self, expected: &[(Fate, usize)]) {
        let verdict = self.verdict();
        assert_eq!(verdict.valid, Validity::Valid, "{verdict}");
        assert_eq!(verdict.ledger, expected.iter().copied().collect());
    }

    #[track_caller]
    fn assert_anomaly(&self, expected: Kind) {
        let verdict = self.verdict();
        assert_eq!(verdict.kinds(), [expected], "{verdict}");
        assert_eq!(verdict.valid, Validity::Invalid);
    }
}

fn online() -> Script {
    Script::new(Mode::Pop)
}

fn final_read() -> Script {
    Script::new(Mode::FinalRead)
}

fn timeout() -> Outcome {
    Outcome::Failed("timed out".into())
}

fn refusal() -> Outcome {
    Outcome::Refused("refused".into())
}

#[test]
fn an_acknowledged_send_must_be_delivered() {
    online().send(FIRST).deliver(FIRST).assert_fates(&[(Delivered, 1)]);
    online().send(FIRST).assert_anomaly(Kind::Skipped);
    final_read().send(FIRST).assert_anomaly(Kind::Lost);
}

#[test]
fn an_indeterminate_send_may_be_delivered_or_not() {
    let sent = online().send_with(FIRST, |send| send.outcome = timeout());
    sent.assert_fates(&[]);
    sent.deliver(FIRST).assert_fates(&[]);
    sent.send(SECOND).deliver(FIRST).assert_fates(&[(Repeat, 1)]);
    sent.send(SECOND).assert_anomaly(Kind::Skipped);
}

#[test]
fn a_repeat_needs_an_earlier_delivered_message_with_its_key() {
    let sent = final_read().send(FIRST).send(FIRST).send(SECOND);
    sent.deliver(FIRST).assert_fates(&[(Delivered, 1), (Repeat, 2)]);
    sent.deliver(SECOND).assert_anomaly(Kind::Lost);
    sent.deliver(FIRST).deliver(SECOND).assert_anomaly(Kind::Duplicate);

    let other_key =
        final_read().send(FIRST).send_with(SECOND, |send| send.key = Some("other".into()));
    other_key.deliver(FIRST).assert_anomaly(Kind::Lost);
}

#[test]
fn a_rollback_excuses_only_its_own_send() {
    let rolled_back = online().half(FIRST, Rollback);
    rolled_back.assert_fates(&[(RolledBack, 1)]);
    rolled_back.deliver(FIRST).assert_anomaly(Kind::Unexpected);

    let sent_again = rolled_back.half(FIRST, Commit);
    sent_again.deliver(FIRST).assert_fates(&[(Delivered, 1), (RolledBack, 1)]);
    sent_again.assert_anomaly(Kind::Skipped);
}

#[test]
fn a_half_message_without_an_acknowledgement_is_never_committed() {
    let sent = online().send_with(FIRST, |send| {
        send.decision = Some(Commit);
        send.outcome = timeout();
    });
    sent.deliver(FIRST).assert_anomaly(Kind::Unexpected);
}

#[test]
fn either_of_two_committed_transactions_may_take_their_key() {
    let committed = final_read().half(FIRST, Commit).half(SECOND, Commit);
    committed.deliver(FIRST).assert_fates(&[(Delivered, 1), (Repeat, 1)]);
    committed.deliver(SECOND).assert_fates(&[(Delivered, 1), (Repeat, 1)]);
    committed.assert_anomaly(Kind::Lost);
}

#[test]
fn a_recall_excuses_a_late_retry_but_no_replacement() {
    let replaced = online().send(FIRST).recall(FIRST, Outcome::Ok).send(SECOND).send(FIRST);
    replaced.deliver(SECOND).assert_fates(&[(Delivered, 1), (Recalled, 2)]);
    replaced.assert_anomaly(Kind::Skipped);
    replaced.deliver(SECOND).deliver(FIRST).assert_anomaly(Kind::Unexpected);
}

#[test]
fn a_refused_recall_excuses_nothing_and_an_indeterminate_one_forbids_nothing() {
    online().send(FIRST).recall(FIRST, refusal()).assert_anomaly(Kind::Skipped);

    let in_doubt = online().send(FIRST).recall(FIRST, timeout());
    in_doubt.assert_fates(&[(Recalled, 1)]);
    in_doubt.deliver(FIRST).assert_fates(&[(Delivered, 1)]);
}

#[test]
fn a_purge_excuses_a_late_retry_but_no_correction() {
    let corrected = final_read().send(FIRST).purge().send(SECOND).send(FIRST);
    corrected.deliver(SECOND).assert_fates(&[(Delivered, 1), (Purged, 2)]);
    corrected.assert_anomaly(Kind::Lost);

    final_read().send(FIRST).purge().send(FIRST).deliver(FIRST).assert_anomaly(Kind::Unexpected);
}

#[test]
fn a_group_that_got_the_purged_message_must_get_the_correction_too() {
    let corrected = online().send(FIRST).deliver(FIRST).purge().send(SECOND);
    corrected.deliver(SECOND).assert_fates(&[(Delivered, 2)]);
    corrected.assert_anomaly(Kind::Skipped);
}

#[test]
fn a_message_expires_only_after_its_retention_time() {
    let kept_for =
        |retention_ms| final_read().entry(Entry::Retention { topic: TOPIC, retention_ms });
    kept_for(1).send(FIRST).assert_fates(&[(Expired, 1)]);
    kept_for(2).send(FIRST).assert_anomaly(Kind::Lost);
}

#[test]
fn a_message_does_not_expire_for_a_consumer_group_with_a_position() {
    let two_sends = |script: Script| {
        let script = script.entry(Entry::Retention { topic: TOPIC, retention_ms: 1 });
        script.send(FIRST).deliver(FIRST).send_with(SECOND, |send| send.key = None)
    };
    two_sends(final_read()).assert_fates(&[(Delivered, 1), (Expired, 1)]);
    two_sends(online()).assert_anomaly(Kind::Skipped);
}

#[test]
fn a_filter_excuses_and_forbids_only_other_tags() {
    let subscribed_to =
        |tag| online().entry(Entry::Filter { group: GROUP.into(), tag }).send(FIRST);
    subscribed_to("blue").assert_fates(&[(FilteredOut, 1)]);
    subscribed_to("blue").deliver(FIRST).assert_anomaly(Kind::Unexpected);
    subscribed_to("red").assert_anomaly(Kind::Skipped);
}

#[test]
fn failed_and_resent_messages_must_come_again() {
    let failed =
        online().send(FIRST).entry(Entry::Failed { group: GROUP.into(), id: FIRST, attempt: 1 });
    failed.assert_anomaly(Kind::Skipped);

    let consumed = failed.deliver(FIRST);
    let resent = consumed.entry(Entry::Resend {
        group: GROUP.into(),
        id: FIRST,
        began_ms: consumed.now_ms(),
    });
    resent.assert_anomaly(Kind::Skipped);
    resent.deliver(FIRST).assert_fates(&[(Delivered, 1)]);
}

#[test]
fn an_incident_can_make_a_run_without_losses_invalid() {
    let finding = Entry::Unexpected { topic: TOPIC, what: "a timer is left".into() };
    online().send(FIRST).deliver(FIRST).entry(finding).assert_anomaly(Kind::Unexpected);
}

#[test]
fn only_a_message_without_its_key_may_be_refused() {
    online().send_with(FIRST, |send| send.outcome = refusal()).assert_anomaly(Kind::RefusedSend);

    let without_key = online().send_with(FIRST, |send| {
        send.key = None;
        send.outcome = refusal();
    });
    without_key.assert_fates(&[]);
}

#[test]
fn a_group_that_did_not_read_to_the_end_makes_the_run_inconclusive() {
    let verdict = crate::operator::mixed::check(&online().send(FIRST).0);
    assert_eq!(verdict.valid, Validity::Unknown);
    assert!(verdict.to_string().contains("group did not read to the end"), "{verdict}");
}
