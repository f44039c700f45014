//! Mutation tests: a valid history, and the verdict after each change to it.

use super::*;
use crate::operator::history::Placement;

const GROUPS: [(&str, Mode); 4] = [
    ("pop", Mode::Pop),
    ("classic", Mode::Clustering),
    ("broadcast", Mode::Broadcast(Protocol::Grpc)),
    ("final", Mode::FinalRead),
];
const STARTED_MS: u64 = 10;
/// Sent before the groups started, to the broker group that stays.
const EARLY: Message = Message(0);
const KEPT: Message = Message(20);
/// Sent to the broker group that is retired.
const RETIRED: Message = Message(21);

fn valid_history() -> Vec<Line> {
    let mut events = Vec::new();
    let ids = (0..2 * MIN_SENDS as u64).map(Message);
    for id in ids.clone() {
        let protocol = if id.0.is_multiple_of(2) { Protocol::Grpc } else { Protocol::Remoting };
        events.push(Event::Send { id, topic: "t", protocol, began_ms: id.0, outcome: Outcome::Ok });
    }
    for (group, mode) in GROUPS {
        let group = || group.to_owned();
        events.push(Event::Consumer { group: group(), topic: "t", mode });
        events.push(Event::Started { group: group() });
        for id in ids.clone().filter(|id| mode != Mode::FinalRead || *id != RETIRED) {
            let broker = if id == RETIRED { "b" } else { "a" };
            let broker = (mode != Mode::Pop).then(|| broker.to_owned());
            events.push(Event::Delivered { group: group(), broker, ids: vec![id], corrupt: 0 });
        }
        events.push(Event::Drained { group: group() });
    }
    events.push(Event::Nemesis {
        action: Action::Retire,
        what: String::new(),
        deletes: vec![Placement { topic: "t", broker: "b" }],
        outcome: Outcome::Ok,
    });
    events.into_iter().map(|event| Line { ms: STARTED_MS, event }).collect()
}

/// The validity and the anomalies after `edit` is applied to each event.
fn after(edit: impl Fn(&mut Event)) -> (Validity, Vec<(Kind, String)>) {
    let mut history = valid_history();
    history.iter_mut().for_each(|line| edit(&mut line.event));
    let verdict = check(&history, &[Action::Retire]);
    let anomalies = verdict.anomalies.into_iter().map(|anomaly| (anomaly.kind, anomaly.subject));
    (verdict.valid, anomalies.collect())
}

fn withhold<'a>(groups: &'a [&str], id: Message) -> impl Fn(&mut Event) + 'a {
    move |event| {
        if let Event::Delivered { group, ids, .. } = event
            && groups.contains(&group.as_str())
        {
            ids.retain(|delivered| *delivered != id);
        }
    }
}

fn send_ends(message: Message, with: &Outcome) -> impl Fn(&mut Event) + '_ {
    move |event| {
        if let Event::Send { id, outcome, .. } = event
            && *id == message
        {
            *outcome = with.clone();
        }
    }
}

fn invalid(kind: Kind, subject: &str) -> (Validity, Vec<(Kind, String)>) {
    (Validity::Invalid, vec![(kind, subject.to_owned())])
}

const VALID: (Validity, Vec<(Kind, String)>) = (Validity::Valid, Vec::new());
const UNKNOWN: (Validity, Vec<(Kind, String)>) = (Validity::Unknown, Vec::new());

#[test]
fn a_consumed_message_stays_in_its_queue() {
    assert_eq!(after(|_| {}), VALID);
    assert_eq!(after(withhold(&["final"], KEPT)), invalid(Kind::Lost, "t"));
    assert_eq!(after(withhold(&["final"], EARLY)), invalid(Kind::Lost, "t"));
}

#[test]
fn a_topic_is_consumed_once_the_groups_with_stored_progress_have_its_earlier_messages() {
    for (group, stores_progress) in [("pop", true), ("classic", true), ("broadcast", false)] {
        let mut history = valid_history();
        for line in &mut history {
            withhold(&[group], KEPT)(&mut line.event);
        }
        assert!(is_consumed(&history, "t", KEPT.0), "{group}");
        assert_eq!(is_consumed(&history, "t", KEPT.0 + 1), !stores_progress, "{group}");
    }
}

#[test]
fn a_group_gets_every_message_from_its_start_on() {
    for group in ["pop", "classic", "broadcast"] {
        assert_eq!(after(withhold(&[group], KEPT)), invalid(Kind::Skipped, group));
    }
    assert_eq!(after(withhold(&["pop", "classic"], EARLY)), VALID);
}

#[test]
fn a_deletion_excuses_only_groups_without_stored_offsets() {
    assert_eq!(after(withhold(&["broadcast"], RETIRED)), VALID);
    for group in ["pop", "classic"] {
        assert_eq!(after(withhold(&[group], RETIRED)), invalid(Kind::Skipped, group));
    }
}

#[test]
fn a_message_that_no_pull_found_is_not_excused_by_a_deletion() {
    let (_, anomalies) = after(withhold(&["classic", "broadcast"], RETIRED));
    assert!(anomalies.contains(&(Kind::Lost, "t".to_owned())), "{anomalies:?}");
}

#[test]
fn a_refused_deletion_deletes_nothing() {
    let deletion_ends = |with: Outcome| {
        after(|event| {
            if let Event::Nemesis { outcome, .. } = event {
                *outcome = with.clone();
            }
        })
    };
    assert_eq!(deletion_ends(Outcome::Refused(String::new())), invalid(Kind::Lost, "t"));
    assert_eq!(deletion_ends(Outcome::Failed(String::new())), UNKNOWN);
}

#[test]
fn a_send_may_fail_but_is_never_refused() {
    let refused = Outcome::Refused(String::new());
    assert_eq!(after(send_ends(KEPT, &refused)), invalid(Kind::RefusedSend, "t"));
    // A failed send need not be delivered, and leaves one acknowledged send too few.
    let failed = Outcome::Failed(String::new());
    let edit = |event: &mut Event| {
        send_ends(KEPT, &failed)(event);
        withhold(&["pop", "final"], KEPT)(event);
    };
    assert_eq!(after(edit), UNKNOWN);
}

#[test]
fn a_body_that_was_never_sent_is_corrupt() {
    let found = after(|event| match event {
        Event::Delivered { group, ids, .. } if group == "pop" => ids.push(Message(u64::MAX)),
        _ => {}
    });
    assert_eq!(found, invalid(Kind::Corrupt, "pop"));
}

#[test]
fn a_group_that_did_not_drain_is_inconclusive() {
    let edit = |event: &mut Event| {
        withhold(&["pop"], KEPT)(event);
        if *event == (Event::Drained { group: "pop".into() }) {
            *event = Event::Started { group: "pop".into() };
        }
    };
    assert_eq!(after(edit), UNKNOWN);
}

#[test]
fn an_ordered_group_gets_no_message_before_an_earlier_one() {
    let ordered = |swaps: bool| {
        after(move |event| match event {
            Event::Consumer { mode: mode @ Mode::Pop, .. } => *mode = Mode::Ordered,
            Event::Delivered { group, ids, .. } if swaps && group == "pop" && *ids == [KEPT] => {
                ids.insert(0, RETIRED);
            }
            _ => {}
        })
    };
    assert_eq!(ordered(false), VALID);
    assert_eq!(ordered(true), invalid(Kind::Overtaken, "pop"));
}

#[test]
fn a_repeated_send_is_stored_once() {
    let mut history = valid_history();
    let is_send = |line: &&Line| matches!(line.event, Event::Send { id: KEPT, .. });
    history.extend(history.iter().find(is_send).cloned());
    assert_eq!(check(&history, &[]).valid, Validity::Valid);

    let event =
        Event::Delivered { group: "final".into(), broker: None, ids: vec![KEPT], corrupt: 0 };
    history.push(Line { ms: STARTED_MS, event });
    let kinds: Vec<_> = check(&history, &[]).anomalies.iter().map(|anomaly| anomaly.kind).collect();
    assert_eq!(kinds, [Kind::Duplicate]);
}
