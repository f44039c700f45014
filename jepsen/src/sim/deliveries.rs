//! Tracks deliveries and the consumers' responses, and checks their invariants.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard};

use broker::command::Granted;
use jepsen::history::Message;
use proto::{ConsumerGroup, Timestamp};

use crate::journal::Journal;
use crate::ledger::Place;
use crate::messages::{Serial, message_group};

/// Counts what is given to consumers that keep order.
pub(crate) const IN_ORDER: &str = "deliveries in order";

/// A consumer group's deliveries.
#[derive(Debug)]
pub(crate) struct Deliveries {
    /// Of the consumer group.
    pub(crate) name: &'static str,
    /// Whether all of a message group is with one consumer at a time, and not just each message.
    pub(crate) keeps_order: bool,
    journal: Journal,
    pages: Mutex<Pages>,
}

/// A message that is with a consumer, in log time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Lease {
    offset: u64,
    /// Names the request that it was given to, with others perhaps.
    delivery: u64,
    since: Timestamp,
    due: Timestamp,
}

#[derive(Debug, Default)]
struct Pages {
    /// By queue, and message or message group: what one consumer has alone.
    leases: BTreeMap<(u32, u64), Vec<Lease>>,
    /// Confirmed acks, each with its turn.
    acked: BTreeMap<Place, usize>,
    /// Where somebody asked for an ack, whatever came of it.
    tried: BTreeSet<Place>,
    /// Per queue, the highest offset whose commit was confirmed.
    committed: BTreeMap<u32, u64>,
    /// Per queue, up to where somebody has asked to forget.
    expired: BTreeMap<u32, u64>,
}

impl Deliveries {
    pub(crate) fn new(name: &'static str, keeps_order: bool, journal: Journal) -> Deliveries {
        Deliveries { name, keeps_order, journal, pages: Mutex::default() }
    }

    pub(crate) fn group(&self) -> ConsumerGroup {
        self.name.parse().expect("a valid name")
    }

    fn pages(&self) -> MutexGuard<'_, Pages> {
        self.pages.lock().expect("nobody panics with it")
    }

    /// What is acked by now must not be given by a request that begins now.
    pub(crate) fn turn(&self) -> usize {
        self.pages().acked.len()
    }

    /// A message was given to a consumer that had asked at this turn.
    pub(crate) fn given(&self, granted: &Granted, id: Message, asked: usize) {
        self.journal.count(if self.keeps_order { IN_ORDER } else { "deliveries" });
        let (name, place, since) = (self.name, place(granted), granted.since);
        if self.pages().acked.get(&place).is_some_and(|turn| *turn < asked) {
            let what = format!("{name}: {place:?} was acked, and is given again at {since}");
            self.journal.violated(what);
        }
        self.held(granted, id);
    }

    /// What one consumer has alone while it has this message.
    fn alone(&self, granted: &Granted, id: Message) -> (u32, u64) {
        let what = if self.keeps_order { message_group(id.0) } else { granted.offset.0 };
        (granted.queue.0, what)
    }

    /// A message is with a consumer for as long as this.
    pub(crate) fn held(&self, granted: &Granted, id: Message) {
        let Granted { offset, delivery, since, due, .. } = *granted;
        let lease = Lease { offset: offset.0, delivery, since, due };
        let mut pages = self.pages();
        if lease.offset < pages.expired.get(&granted.queue.0).copied().unwrap_or_default() {
            return;
        }
        let leases = pages.leases.entry(self.alone(granted, id)).or_default();
        let overlaps = |other: &&Lease| {
            lease.since < other.due
                && other.since < lease.due
                && (other.offset == lease.offset || other.delivery != lease.delivery)
        };
        let other = leases.iter().find(overlaps).copied();
        leases.push(lease);
        drop(pages);
        if let Some(other) = other {
            let (name, queue) = (self.name, granted.queue);
            let what = format!("{name}, queue {queue}: {lease:?} is given during {other:?}");
            self.journal.violated(what);
        }
    }

    /// Nobody has to have it any longer.
    pub(crate) fn given_back(&self, granted: &Granted, id: Message) {
        let mut pages = self.pages();
        let leases = pages.leases.entry(self.alone(granted, id)).or_default();
        leases.retain(|one| (one.offset, one.delivery) != (granted.offset.0, granted.delivery));
    }

    /// An ack is on its way. Once it is done, the next one of the message group may be given.
    pub(crate) fn acks(&self, granted: &Granted, id: Message) {
        self.pages().tried.insert(place(granted));
        if self.keeps_order {
            self.given_back(granted, id);
        }
    }

    /// It was not done.
    pub(crate) fn not_acked(&self, granted: &Granted, id: Message) {
        if self.keeps_order {
            self.held(granted, id);
        }
    }

    pub(crate) fn acked(&self, granted: &Granted) {
        self.journal.count("acks");
        let mut pages = self.pages();
        let turn = pages.acked.len();
        pages.acked.entry(place(granted)).or_insert(turn);
    }

    /// Messages of a queue below `to` may go from now on, and hold nobody back.
    pub(crate) fn expires(&self, queue: u32, to: u64) {
        let mut pages = self.pages();
        let expired = pages.expired.entry(queue).or_default();
        *expired = to.max(*expired);
        for ((of, _), leases) in &mut pages.leases {
            leases.retain(|lease| *of != queue || to <= lease.offset);
        }
    }

    /// Compares all that is there in the end, and counts as consumed, with what consumers did. `held` are
    /// the queues with their first offsets.
    pub(crate) fn audit(&self, held: &BTreeMap<u32, (u64, Vec<Serial>)>) {
        let places = held.iter().flat_map(|(queue, (start, serials))| {
            (*start..*start + serials.len() as u64).map(|offset| (*queue, offset))
        });
        let pages = self.pages();
        if let Some((queue, offset)) = places.into_iter().find(|place| !pages.tried.contains(place))
        {
            let what =
                format!("{}: {offset} of queue {queue} is consumed, and nobody had it", self.name);
            self.journal.violated(what);
        }
    }

    pub(crate) fn committed(&self, queue: u32, offset: u64) {
        self.journal.count("commits");
        let mut pages = self.pages();
        let highest = pages.committed.entry(queue).or_default();
        *highest = (*highest).max(offset);
    }

    /// Up to where a queue is committed at least, for whoever asks from now on.
    pub(crate) fn commit(&self, queue: u32) -> u64 {
        self.pages().committed.get(&queue).copied().unwrap_or_default()
    }
}

fn place(granted: &Granted) -> Place {
    (granted.queue.0, granted.offset.0)
}
