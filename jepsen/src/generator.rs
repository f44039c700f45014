//! Generators: the seeded sequence of operations of each workload's clients, independent of the
//! network.
//!
//! A [`Generator`] yields its next request and receives the outcome. The same generators drive a
//! real cluster and the model cluster that tests the checkers.

mod administrator;
mod committer;
mod consumer;
mod member;
mod orderly;
mod pop_member;
mod presence;
mod producer;
mod reader;
mod tenant;
mod transactions;

use rand::rngs::StdRng;

pub use administrator::Administrator;
pub use committer::Committer;
pub use consumer::Consumer;
pub use member::Member;
pub use orderly::OrderlyConsumer;
pub use pop_member::PopMember;
pub use presence::Presence;
pub(crate) use producer::DUE_WITHIN;
pub use producer::{Delays, Producer};
pub use reader::Reader;
pub use tenant::Tenant;
pub use transactions::{Ledger, TransactionChecks, TransactionProducer};

use crate::history::{Call, Key, Message, Outcome, Resolution};

const MS: u64 = 1_000_000;

/// The generator of one client, which has at most one operation in flight.
pub trait Generator: Send {
    /// The next operation, if any. `now` is in ns since the start. `draining` is set once faults
    /// and sends have ended, and the remaining messages are being read.
    fn call(&mut self, now: u64, draining: bool, random: &mut StdRng) -> Option<Call>;
    /// The ledger's response to a transaction check.
    fn resolution(&mut self, _tx: Message) -> Resolution {
        Resolution::Undecided
    }
    /// Reports the outcome of an operation.
    fn told(&mut self, _call: &Call, _outcome: &Outcome) {}
}

/// Consecutive queues, beginning with `from`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keys {
    pub from: Key,
    pub count: u32,
}

impl Keys {
    /// The first `count` queues of a run.
    #[must_use]
    pub fn first(count: u32) -> Self {
        Self { from: 0, count }
    }

    /// The `nth` key, wrapping around.
    #[must_use]
    pub fn nth(self, nth: u32) -> Key {
        self.from + nth % self.count
    }

    pub fn all(self) -> impl Iterator<Item = Key> {
        self.from..self.from + self.count
    }
}
