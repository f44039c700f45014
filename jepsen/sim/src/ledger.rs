//! The responses that clients received, and the invariants that they imply.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::{Mutex, MutexGuard};
use proto::Timestamp;

use crate::journal::Journal;
use crate::messages::{Kind, Serial};

/// A queue and an offset.
pub(crate) type Position = (u32, u64);

/// The outcome of a send, as its producer knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Sent, without a definite outcome so far.
    Unknown,
    /// Stored at this position.
    Acknowledged(Position),
    /// Scheduled or committed: it must eventually appear, at any position.
    Pending,
    /// Rejected or recalled: it must never appear.
    Rejected,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    journal: Journal,
    /// Whether there are delayed and transactional messages.
    all_message_types: bool,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    sends: Vec<Outcome>,
    /// Sends with an unknown outcome, for any client to retry.
    retries: VecDeque<Serial>,
    /// The message that producers or readers saw at each position.
    serials: BTreeMap<Position, Serial>,
    /// The inverse of `serials`.
    positions: BTreeMap<Serial, Position>,
    /// When delayed messages may appear, in log time.
    due: BTreeMap<Serial, Timestamp>,
    /// Per queue, one past the highest offset that any client has seen.
    ends: BTreeMap<u32, u64>,
    /// Per queue, the highest offset up to which expiry was requested.
    expired: BTreeMap<u32, u64>,
}

impl Ledger {
    pub(crate) fn new(journal: Journal, all_message_types: bool) -> Ledger {
        Ledger { journal, all_message_types, inner: Mutex::default() }
    }

    pub(crate) fn kind(&self, serial: Serial) -> Kind {
        if self.all_message_types { Kind::of(serial) } else { Kind::Normal }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// The next message to send, and whether this is its first attempt. With `repeat`, a send with
    /// an unknown outcome is preferred to a new message.
    pub(crate) fn next(&self, repeat: bool) -> (Serial, bool) {
        let mut inner = self.lock();
        if repeat && let Some(serial) = inner.retries.pop_front() {
            return (serial, false);
        }
        inner.sends.push(Outcome::Unknown);
        (inner.sends.len() as u64 - 1, true)
    }

    /// Records an indeterminate send, which may still take effect.
    pub(crate) fn unknown(&self, serial: Serial) {
        self.journal.count("unknown");
        self.lock().retries.push_back(serial);
    }

    /// Records a failed attempt. An earlier attempt may have succeeded.
    pub(crate) fn rejected(&self, serial: Serial, first: bool) {
        self.journal.count("rejected");
        let mut inner = self.lock();
        if first {
            inner.sends[index(serial)] = Outcome::Rejected;
        } else {
            inner.retries.push_back(serial);
        }
    }

    pub(crate) fn acknowledged(&self, serial: Serial, position: Position) {
        self.journal.count("acknowledged");
        self.lock().sends[index(serial)] = Outcome::Acknowledged(position);
        self.seen(serial, position);
    }

    pub(crate) fn pending(&self, serial: Serial) {
        self.journal.count("scheduled or committed");
        self.lock().sends[index(serial)] = Outcome::Pending;
    }

    /// Records the start of a recall: the message may or may not appear.
    pub(crate) fn recall_started(&self, serial: Serial) {
        self.lock().sends[index(serial)] = Outcome::Unknown;
    }

    /// Records the result of a recall.
    pub(crate) fn recalled(&self, serial: Serial, done: bool) {
        let mut inner = self.lock();
        inner.sends[index(serial)] = if done { Outcome::Rejected } else { Outcome::Pending };
        let position = inner.positions.get(&serial).copied().filter(|_| done);
        drop(inner);
        if let Some(position) = position {
            self.journal.violated(format!("recalled message {serial} is at {position:?}"));
        }
    }

    /// A message's due time, which its first attempt fixes.
    pub(crate) fn due(&self, serial: Serial, due: Timestamp) -> Timestamp {
        *self.lock().due.entry(serial).or_insert(due)
    }

    /// Checks that a message did not become visible before it was due.
    pub(crate) fn appeared(&self, serial: Serial, visible: Timestamp) {
        let due = self.lock().due.get(&serial).copied();
        if let Some(due) = due.filter(|due| visible < *due) {
            let violation = format!("message {serial} was due at {due}, but visible at {visible}");
            self.journal.violated(violation);
        }
    }

    /// Records a message at a position. Neither may ever be seen with another.
    pub(crate) fn seen(&self, serial: Serial, position: Position) {
        let mut inner = self.lock();
        let end = inner.ends.entry(position.0).or_default();
        *end = (*end).max(position.1 + 1);
        let before = *inner.serials.entry(position).or_insert(serial);
        let other = *inner.positions.entry(serial).or_insert(position);
        let outcome = inner.sends.get(index(serial)).copied();
        drop(inner);
        let (queue, offset) = position;
        if before != serial {
            let violation = format!("queue {queue} had message {before} at {offset}, now {serial}");
            self.journal.violated(violation);
        }
        if other != position {
            let violation = format!("message {serial} is at {other:?} and at {position:?}");
            self.journal.violated(violation);
        }
        if !self.kind(serial).may_appear() {
            self.journal.violated(format!("uncommitted message {serial} is visible"));
        }
        match outcome {
            None => self.journal.violated(format!("message {serial} was never sent")),
            Some(Outcome::Rejected) => {
                self.journal.violated(format!("rejected message {serial} is visible"));
            }
            Some(Outcome::Acknowledged(other)) if other != position => {
                let violation =
                    format!("message {serial} was stored at {other:?} and at {position:?}");
                self.journal.violated(violation);
            }
            Some(Outcome::Acknowledged(_) | Outcome::Pending | Outcome::Unknown) => {}
        }
    }

    /// The highest end offset that any client has seen, which a read that starts now must reach.
    pub(crate) fn end(&self, queue: u32) -> u64 {
        self.lock().ends.get(&queue).copied().unwrap_or_default()
    }

    pub(crate) fn read_end(&self, queue: u32, end: u64) {
        let mut inner = self.lock();
        let known = inner.ends.entry(queue).or_default();
        *known = (*known).max(end);
    }

    /// Allows the messages of a queue below `to` to expire.
    pub(crate) fn expires(&self, queue: u32, to: u64) {
        let mut inner = self.lock();
        let expired = inner.expired.entry(queue).or_default();
        *expired = (*expired).max(to);
    }

    /// Checks the final state against all responses. `stored` has each queue's first offset and
    /// messages, which have all been passed to [`Ledger::seen`].
    pub(crate) fn audit(&self, stored: &BTreeMap<u32, (u64, Vec<Serial>)>) {
        for (&queue, (start, _)) in stored {
            let expired = self.lock().expired.get(&queue).copied().unwrap_or_default();
            if *start > expired {
                let violation =
                    format!("queue {queue} starts at {start}, but expired only to {expired}");
                self.journal.violated(violation);
            }
        }
        let inner = self.lock();
        let undelivered = inner.sends.iter().zip(0..).find_map(|(outcome, serial)| {
            (*outcome == Outcome::Pending && !inner.positions.contains_key(&serial))
                .then_some(serial)
        });
        let lost = inner.sends.iter().enumerate().find_map(|(serial, outcome)| match *outcome {
            Outcome::Acknowledged((queue, offset)) => {
                let (start, serials) = stored.get(&queue)?;
                let at = offset.checked_sub(*start)?;
                let actual = serials.get(usize::try_from(at).ok()?);
                (actual != Some(&(serial as u64))).then_some((serial, queue, offset))
            }
            Outcome::Pending | Outcome::Unknown | Outcome::Rejected => None,
        });
        let missing = inner.ends.iter().find(|(queue, end)| {
            stored.get(queue).is_none_or(|(start, serials)| start + (serials.len() as u64) < **end)
        });
        let missing = missing.map(|(queue, end)| (*queue, *end));
        drop(inner);
        if let Some(serial) = undelivered {
            self.journal.violated(format!("scheduled or committed message {serial} is lost"));
        }
        if let Some((serial, queue, offset)) = lost {
            let violation =
                format!("acknowledged message {serial} at {offset} of queue {queue} is lost");
            self.journal.violated(violation);
        }
        if let Some((queue, end)) = missing {
            self.journal.violated(format!("queue {queue} ends before the observed offset {end}"));
        }
    }
}

fn index(serial: Serial) -> usize {
    usize::try_from(serial).unwrap_or(usize::MAX)
}
