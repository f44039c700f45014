//! Tracks deliveries and the consumers' responses, and checks their invariants.

use std::collections::{BTreeMap, BTreeSet};

use broker_state::machine::Granted;
use jepsen::history::Message;
use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Timestamp};

use crate::journal::Journal;
use crate::ledger::Position;
use crate::messages::{Serial, message_group};

/// The journal's counter of deliveries to FIFO consumers.
pub(crate) const FIFO_DELIVERIES: &str = "FIFO deliveries";

/// A consumer group's deliveries.
#[derive(Debug)]
pub(crate) struct Deliveries {
    /// The consumer group's name.
    pub(crate) name: &'static str,
    /// Whether a lease is exclusive for the message group, and not only for the message.
    pub(crate) fifo: bool,
    journal: Journal,
    inner: Mutex<Inner>,
}

/// The period, in log time, for which a consumer holds a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Lease {
    offset: u64,
    /// Identifies the receive request, which may have delivered other messages too.
    delivery: u64,
    since: Timestamp,
    due: Timestamp,
}

#[derive(Debug, Default)]
struct Inner {
    /// By [`Deliveries::lease_key`].
    leases: BTreeMap<(u32, u64), Vec<Lease>>,
    /// Confirmed acks, each with its sequence number.
    acked: BTreeMap<Position, usize>,
    /// The positions for which an ack was attempted, whatever its outcome.
    attempted: BTreeSet<Position>,
    /// Per queue, the highest offset whose commit was confirmed.
    committed: BTreeMap<u32, u64>,
    /// Per queue, the highest offset up to which expiry was requested.
    expired: BTreeMap<u32, u64>,
}

impl Deliveries {
    pub(crate) fn new(name: &'static str, fifo: bool, journal: Journal) -> Deliveries {
        Deliveries { name, fifo, journal, inner: Mutex::default() }
    }

    pub(crate) fn group(&self) -> ConsumerGroup {
        self.name.parse().expect("a valid name")
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// The number of confirmed acks. A receive that starts now must not deliver those messages.
    pub(crate) fn ack_count(&self) -> usize {
        self.lock().acked.len()
    }

    /// Records a delivery. `acks_before` is [`Self::ack_count`] at the start of the receive.
    pub(crate) fn delivered(&self, granted: &Granted, id: Message, acks_before: usize) {
        self.journal.count(if self.fifo { FIFO_DELIVERIES } else { "deliveries" });
        let name = self.name;
        let position = position(granted);
        let since = granted.since;
        if self.lock().acked.get(&position).is_some_and(|sequence| *sequence < acks_before) {
            let violation =
                format!("{name}: {position:?} is redelivered after its ack, at {since}");
            self.journal.violated(violation);
        }
        self.leased(granted, id);
    }

    /// The unit that one consumer holds exclusively: the queue, and the offset or message group.
    fn lease_key(&self, granted: &Granted, id: Message) -> (u32, u64) {
        (granted.queue.0, if self.fifo { message_group(id.0) } else { granted.offset.0 })
    }

    /// Records a lease, and checks that it overlaps no other.
    pub(crate) fn leased(&self, granted: &Granted, id: Message) {
        let Granted { offset, delivery, since, due, .. } = *granted;
        let lease = Lease { offset: offset.0, delivery, since, due };
        let mut inner = self.lock();
        if lease.offset < inner.expired.get(&granted.queue.0).copied().unwrap_or_default() {
            return;
        }
        let leases = inner.leases.entry(self.lease_key(granted, id)).or_default();
        let overlaps = |other: &&Lease| {
            lease.since < other.due
                && other.since < lease.due
                && (other.offset == lease.offset || other.delivery != lease.delivery)
        };
        let other = leases.iter().find(overlaps).copied();
        leases.push(lease);
        drop(inner);
        if let Some(other) = other {
            let name = self.name;
            let queue = granted.queue;
            let violation = format!("{name}, queue {queue}: {lease:?} overlaps {other:?}");
            self.journal.violated(violation);
        }
    }

    /// Forgets a lease, so that the message may be redelivered.
    pub(crate) fn released(&self, granted: &Granted, id: Message) {
        let mut inner = self.lock();
        let leases = inner.leases.entry(self.lease_key(granted, id)).or_default();
        leases
            .retain(|lease| (lease.offset, lease.delivery) != (granted.offset.0, granted.delivery));
    }

    /// Records the start of an ack, which may unblock the next message of a message group.
    pub(crate) fn ack_started(&self, granted: &Granted, id: Message) {
        self.lock().attempted.insert(position(granted));
        if self.fifo {
            self.released(granted, id);
        }
    }

    /// Records that an ack was not applied.
    pub(crate) fn not_acked(&self, granted: &Granted, id: Message) {
        if self.fifo {
            self.leased(granted, id);
        }
    }

    pub(crate) fn acked(&self, granted: &Granted) {
        self.journal.count("acks");
        let mut inner = self.lock();
        let sequence = inner.acked.len();
        inner.acked.entry(position(granted)).or_insert(sequence);
    }

    /// Allows the messages of a queue below `to` to expire, after which they block no others.
    pub(crate) fn expires(&self, queue: u32, to: u64) {
        let mut inner = self.lock();
        let expired = inner.expired.entry(queue).or_default();
        *expired = to.max(*expired);
        for ((lease_queue, _), leases) in &mut inner.leases {
            leases.retain(|lease| *lease_queue != queue || to <= lease.offset);
        }
    }

    /// Checks that an ack was attempted for every stored message, since all count as consumed at
    /// the end. `stored` has each queue's first offset and messages.
    pub(crate) fn audit(&self, stored: &BTreeMap<u32, (u64, Vec<Serial>)>) {
        let mut positions = stored.iter().flat_map(|(queue, (start, serials))| {
            (*start..*start + serials.len() as u64).map(|offset| (*queue, offset))
        });
        let inner = self.lock();
        if let Some((queue, offset)) =
            positions.find(|position| !inner.attempted.contains(position))
        {
            let violation =
                format!("{}: {offset} of queue {queue} is consumed without an ack", self.name);
            self.journal.violated(violation);
        }
    }

    pub(crate) fn committed(&self, queue: u32, offset: u64) {
        self.journal.count("commits");
        let mut inner = self.lock();
        let highest = inner.committed.entry(queue).or_default();
        *highest = (*highest).max(offset);
    }

    /// A lower bound on the committed offset for any read that starts now.
    pub(crate) fn min_committed(&self, queue: u32) -> u64 {
        self.lock().committed.get(&queue).copied().unwrap_or_default()
    }
}

fn position(granted: &Granted) -> Position {
    (granted.queue.0, granted.offset.0)
}
