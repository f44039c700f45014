//! Checks a history against the broker's guarantees: no acknowledged message is lost, offsets are
//! dense and never reused, observed messages persist, and acks are never undone.

use std::collections::{BTreeMap, BTreeSet};

use crate::accounting::history::{Action, Event, History, Message, Outcome, Position, Queue};
use crate::accounting::verdict::{Anomaly, Verdict};

/// Checks `history`. `complete` names the groups that read every queue to its end: for them, a
/// missing message is lost and a missing offset is a gap.
#[must_use]
pub fn check(history: &History, complete: &[&str]) -> Verdict {
    let index = Index::of(history);
    let mut verdict = index.counts(complete);
    index.phantoms(&mut verdict);
    index.places(&mut verdict);
    for group in complete {
        index.losses(group, &mut verdict);
        index.gaps(group, &mut verdict);
    }
    index.resurrections(&mut verdict);
    verdict
}

struct Send {
    fate: Outcome,
    offset: Option<u64>,
}

struct Receive<'a> {
    group: &'a str,
    message: Message,
    place: Option<&'a Position>,
    began: u64,
    attempt: u32,
}

/// The history, indexed for the checks.
struct Index<'a> {
    sends: BTreeMap<Message, Send>,
    receives: Vec<Receive<'a>>,
    seen: BTreeMap<&'a str, BTreeSet<Message>>,
    /// When the ack of a message was first confirmed to a group.
    acked: BTreeMap<(&'a str, Message), u64>,
    garbage: Vec<(&'a str, &'a str)>,
}

impl<'a> Index<'a> {
    fn of(history: &'a History) -> Self {
        let mut index = Self {
            sends: BTreeMap::new(),
            receives: Vec::new(),
            seen: BTreeMap::new(),
            acked: BTreeMap::new(),
            garbage: Vec::new(),
        };
        for event in history.events() {
            index.add(event);
        }
        index
    }

    fn add(&mut self, event: &'a Event) {
        match &event.action {
            Action::Send { message, fate, offset } => self.add_send(*message, *fate, *offset),
            Action::Receive { group, message, place, attempt } => {
                self.seen.entry(group).or_default().insert(*message);
                self.receives.push(Receive {
                    group,
                    message: *message,
                    place: place.as_ref(),
                    began: event.began,
                    attempt: *attempt,
                });
            }
            Action::Ack { group, message, fate: Outcome::Done } => {
                let first = self.acked.entry((group, *message)).or_insert(event.ended);
                *first = (*first).min(event.ended);
            }
            Action::Ack { fate: Outcome::Refused | Outcome::Unknown, .. }
            | Action::Fault { .. } => {}
            Action::Garbage { group, what } => self.garbage.push((group, what)),
        }
    }

    /// An indeterminate send may be retried. An acknowledgement of any attempt wins, and a refused
    /// retry says nothing about an earlier indeterminate attempt.
    fn add_send(&mut self, message: Message, fate: Outcome, offset: Option<u64>) {
        let send = self.sends.entry(message).or_insert(Send { fate, offset });
        match (send.fate, fate) {
            (Outcome::Refused | Outcome::Unknown, Outcome::Done) => *send = Send { fate, offset },
            (Outcome::Refused, Outcome::Unknown) => send.fate = Outcome::Unknown,
            (Outcome::Done, _) | (Outcome::Unknown, _) | (Outcome::Refused, Outcome::Refused) => {}
        }
    }

    fn counts(&self, complete: &[&str]) -> Verdict {
        let with = |fate| self.sends.values().filter(|s| s.fate == fate).count() as u64;
        let distinct: usize = self.seen.values().map(BTreeSet::len).sum();
        let received =
            complete.iter().filter_map(|g| self.seen.get(g)).map(BTreeSet::len).sum::<usize>();
        Verdict {
            sent: self.sends.len() as u64,
            acknowledged: with(Outcome::Done),
            unknown: with(Outcome::Unknown),
            refused: with(Outcome::Refused),
            received: received as u64,
            duplicates: (self.receives.len() - distinct) as u64,
            anomalies: Vec::new(),
        }
    }

    fn phantoms(&self, verdict: &mut Verdict) {
        for (group, messages) in &self.seen {
            for message in messages {
                let sent = self.sends.get(message).is_some_and(|s| s.fate != Outcome::Refused);
                if !sent {
                    let group = (*group).to_owned();
                    verdict.anomalies.push(Anomaly::Phantom { group, message: *message });
                }
            }
        }
        for receive in self.receives.iter().filter(|r| r.attempt == 0) {
            let group = receive.group.to_owned();
            verdict.anomalies.push(Anomaly::NoAttempt { group, message: receive.message });
        }
        for (group, what) in &self.garbage {
            let group = (*group).to_owned();
            let what = (*what).to_owned();
            verdict.anomalies.push(Anomaly::Garbage { group, what });
        }
    }

    /// Messages and positions map one to one, and each position is the acknowledged one.
    fn places(&self, verdict: &mut Verdict) {
        let mut place_of: BTreeMap<Message, &Position> = BTreeMap::new();
        let mut holder_of: BTreeMap<&Position, Message> = BTreeMap::new();
        for receive in &self.receives {
            let Some(place) = receive.place else { continue };
            let message = receive.message;
            let first = *holder_of.entry(place).or_insert(message);
            if first != message {
                let place = place.clone();
                verdict.anomalies.push(Anomaly::OffsetReused { place, first, second: message });
            }
            let known = *place_of.entry(message).or_insert(place);
            if known != place {
                let first = known.clone();
                let second = place.clone();
                verdict.anomalies.push(Anomaly::StoredTwice { message, first, second });
            }
        }
        for (message, place) in place_of {
            let acknowledged = self.sends.get(&message).and_then(|s| s.offset);
            if let Some(acknowledged) = acknowledged.filter(|offset| *offset != place.offset) {
                let place = place.clone();
                verdict.anomalies.push(Anomaly::Misplaced { message, acknowledged, place });
            }
        }
    }

    fn losses(&self, group: &str, verdict: &mut Verdict) {
        let empty = BTreeSet::new();
        let seen = self.seen.get(group).unwrap_or(&empty);
        for (message, send) in &self.sends {
            if send.fate == Outcome::Done && !seen.contains(message) {
                let group = group.to_owned();
                verdict.anomalies.push(Anomaly::Lost { group, message: *message });
            }
        }
        let by_anyone: BTreeSet<Message> = self.seen.values().flatten().copied().collect();
        for message in by_anyone.difference(seen) {
            // An acknowledged one is already reported as lost.
            if self.sends.get(message).is_none_or(|s| s.fate != Outcome::Done) {
                let group = group.to_owned();
                verdict.anomalies.push(Anomaly::Vanished { group, message: *message });
            }
        }
    }

    fn gaps(&self, group: &str, verdict: &mut Verdict) {
        let mut offsets: BTreeMap<&Queue, BTreeSet<u64>> = BTreeMap::new();
        for receive in self.receives.iter().filter(|r| r.group == group) {
            if let Some(place) = receive.place {
                offsets.entry(&place.queue).or_default().insert(place.offset);
            }
        }
        for (queue, offsets) in offsets {
            let end = offsets.last().copied().unwrap_or(0);
            for offset in (0..end).filter(|o| !offsets.contains(o)) {
                let group = group.to_owned();
                let queue = queue.clone();
                verdict.anomalies.push(Anomaly::Gap { group, queue, offset });
            }
        }
    }

    fn resurrections(&self, verdict: &mut Verdict) {
        for receive in &self.receives {
            let acked = self.acked.get(&(receive.group, receive.message));
            if acked.is_some_and(|acked| *acked < receive.began) {
                let group = receive.group.to_owned();
                let message = receive.message;
                verdict.anomalies.push(Anomaly::Resurrected { group, message });
            }
        }
    }
}
