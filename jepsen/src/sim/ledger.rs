//! The responses that clients received, and the invariants that they imply.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};

use proto::Timestamp;

use crate::journal::Journal;
use crate::messages::{Kind, Serial};

/// Where a message is: its queue, and the offset in it.
pub(crate) type Place = (u32, u64);

/// What a sender knows of its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// It was sent, and nobody has said yet that it was done or will not be.
    Open,
    /// An earlier attempt may have been done, and it was not sent again yet.
    Acknowledged(Place),
    /// It will be there sooner or later, wherever that is.
    Promised,
    /// It was said that it will never be there.
    Refused,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    journal: Journal,
    /// Whether any message is more than a normal one.
    promises: bool,
    pages: Mutex<Pages>,
}

#[derive(Debug, Default)]
struct Pages {
    sends: Vec<Fate>,
    /// Of unknown outcome: to be sent again, by whichever client comes first.
    again: VecDeque<Serial>,
    /// What was seen at each place, by senders and readers.
    places: BTreeMap<Place, Serial>,
    /// The same the other way round.
    found: BTreeMap<Serial, Place>,
    /// When delayed messages may appear, in log time.
    due: BTreeMap<Serial, Timestamp>,
    /// Per queue, one past the highest offset that somebody has been told of.
    ends: BTreeMap<u32, u64>,
    /// Per queue, up to where somebody has asked to forget.
    expired: BTreeMap<u32, u64>,
}

impl Ledger {
    pub(crate) fn new(journal: Journal, promises: bool) -> Ledger {
        Ledger { journal, promises, pages: Mutex::default() }
    }

    /// What is sent under this number.
    pub(crate) fn kind(&self, serial: Serial) -> Kind {
        if self.promises { Kind::of(serial) } else { Kind::Normal }
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.pages.lock().expect("nobody panics with it")
    }

    /// A message to be sent now, and whether for the first time: one whose outcome is unknown, or a
    /// new one.
    pub(crate) fn next(&self, repeat: bool) -> (Serial, bool) {
        let mut pages = self.pages();
        if repeat && let Some(serial) = pages.again.pop_front() {
            return (serial, false);
        }
        pages.sends.push(Fate::Open);
        (pages.sends.len() as u64 - 1, true)
    }

    /// It may have been stored, or may be yet.
    pub(crate) fn unknown(&self, serial: Serial) {
        self.journal.count("unknown");
        self.pages().again.push_back(serial);
    }

    /// This attempt was not done. An earlier one may have been.
    pub(crate) fn refused(&self, serial: Serial, first: bool) {
        self.journal.count("refused");
        let mut pages = self.pages();
        match first {
            true => pages.sends[index(serial)] = Fate::Refused,
            false => pages.again.push_back(serial),
        }
    }

    pub(crate) fn acknowledged(&self, serial: Serial, place: Place) {
        self.journal.count("acknowledged");
        self.pages().sends[index(serial)] = Fate::Acknowledged(place);
        self.seen(serial, place);
    }

    pub(crate) fn promised(&self, serial: Serial) {
        self.journal.count("promised");
        self.pages().sends[index(serial)] = Fate::Promised;
    }

    /// Somebody takes a message back that waits: it may still appear, and need not.
    pub(crate) fn recalls(&self, serial: Serial) {
        self.pages().sends[index(serial)] = Fate::Open;
    }

    /// Whether it was taken back.
    pub(crate) fn recalled(&self, serial: Serial, done: bool) {
        let mut pages = self.pages();
        pages.sends[index(serial)] = if done { Fate::Refused } else { Fate::Promised };
        let there = pages.found.get(&serial).copied().filter(|_| done);
        drop(pages);
        if let Some(place) = there {
            self.journal.violated(format!("message {serial} is at {place:?}, and was recalled"));
        }
    }

    /// When a message is to appear: what was said when it was first sent.
    pub(crate) fn due(&self, serial: Serial, due: Timestamp) -> Timestamp {
        *self.pages().due.entry(serial).or_insert(due)
    }

    /// A message has been in its queue since this log time.
    pub(crate) fn appeared(&self, serial: Serial, visible: Timestamp) {
        let due = self.pages().due.get(&serial).copied();
        if let Some(due) = due.filter(|due| visible < *due) {
            let what = format!("message {serial} was due at {due}, and there at {visible}");
            self.journal.violated(what);
        }
    }

    /// A message was seen at a place, where it has to stay, alone.
    pub(crate) fn seen(&self, serial: Serial, place: Place) {
        let mut pages = self.pages();
        let end = pages.ends.entry(place.0).or_default();
        *end = (*end).max(place.1 + 1);
        let before = *pages.places.entry(place).or_insert(serial);
        let there = *pages.found.entry(serial).or_insert(place);
        let fate = pages.sends.get(index(serial)).copied();
        drop(pages);
        let (queue, offset) = place;
        if before != serial {
            let what = format!("queue {queue} had message {before} at {offset}, now {serial}");
            self.journal.violated(what);
        }
        if there != place {
            let what = format!("message {serial} is at {there:?} and at {place:?}");
            self.journal.violated(what);
        }
        if !self.kind(serial).may_appear() {
            let what = format!("message {serial} is there, and was never committed");
            self.journal.violated(what);
        }
        match fate {
            None => self.journal.violated(format!("message {serial} was never sent")),
            Some(Fate::Refused) => {
                self.journal.violated(format!("message {serial} was refused, and is there"));
            }
            Some(Fate::Acknowledged(there)) if there != place => {
                let what = format!("message {serial} was stored at {there:?} and at {place:?}");
                self.journal.violated(what);
            }
            Some(Fate::Acknowledged(_) | Fate::Promised | Fate::Open) => {}
        }
    }

    /// One past the last offset of a queue that anybody knows of. A read that begins now must see
    /// at least that much.
    pub(crate) fn end(&self, queue: u32) -> u64 {
        self.pages().ends.get(&queue).copied().unwrap_or_default()
    }

    pub(crate) fn read_end(&self, queue: u32, end: u64) {
        let mut pages = self.pages();
        let known = pages.ends.entry(queue).or_default();
        *known = (*known).max(end);
    }

    /// Messages of a queue below `to` may go from now on.
    pub(crate) fn expires(&self, queue: u32, to: u64) {
        let mut pages = self.pages();
        let expired = pages.expired.entry(queue).or_default();
        *expired = (*expired).max(to);
    }

    /// Compares all that is there in the end with all that was said. `held` are the queues with
    /// their first offsets; each message of them was [`Ledger::seen`].
    pub(crate) fn audit(&self, held: &BTreeMap<u32, (u64, Vec<Serial>)>) {
        for (&queue, (start, _)) in held {
            let expired = self.pages().expired.get(&queue).copied().unwrap_or_default();
            if *start > expired {
                let what =
                    format!("queue {queue} begins at {start}, and may forget up to {expired}");
                self.journal.violated(what);
            }
        }
        let pages = self.pages();
        let broken = pages.sends.iter().zip(0..).find_map(|(fate, serial)| {
            (*fate == Fate::Promised && !pages.found.contains_key(&serial)).then_some(serial)
        });
        let lost = pages.sends.iter().enumerate().find_map(|(serial, fate)| match *fate {
            Fate::Acknowledged((queue, offset)) => {
                let (start, serials) = held.get(&queue)?;
                let at = offset.checked_sub(*start)?;
                let there = serials.get(usize::try_from(at).ok()?);
                (there != Some(&(serial as u64))).then_some((serial, queue, offset))
            }
            Fate::Promised | Fate::Open | Fate::Refused => None,
        });
        let missing = pages.ends.iter().find(|(queue, end)| {
            held.get(queue).is_none_or(|(start, serials)| start + (serials.len() as u64) < **end)
        });
        let missing = missing.map(|(queue, end)| (*queue, *end));
        drop(pages);
        if let Some(serial) = broken {
            self.journal.violated(format!("message {serial} was promised, and never appeared"));
        }
        if let Some((serial, queue, offset)) = lost {
            let what = format!(
                "message {serial} was acknowledged at {offset} of queue {queue}, and is lost"
            );
            self.journal.violated(what);
        }
        if let Some((queue, end)) = missing {
            self.journal.violated(format!("queue {queue} ends before {end}, which was seen"));
        }
    }
}

fn index(serial: Serial) -> usize {
    usize::try_from(serial).unwrap_or(usize::MAX)
}
