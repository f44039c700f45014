//! Read-only queries on transactions.

use commitlog::position::LogOffset;
use proto::{ClientId, QueueId, Timestamp, Topic};

use crate::{engine::State, topics::state::topics::TopicState, transactions::keys::half::Half};

/// An unresolved transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// Identifies the transaction within the broker group.
    pub number: u64,
    pub topic: Topic,
    /// The queue that the message enters when it is committed.
    pub queue: QueueId,
    /// The producer.
    pub client: ClientId,
    /// Position of the `v2.Message` in the log.
    pub position: LogOffset,
    pub len: u32,
    /// When it was stored, in log time.
    pub born: Timestamp,
    /// The log time of the next transaction check. Meaningless if the transaction is parked.
    pub next_check: Timestamp,
    /// Number of transaction checks so far.
    pub checks: u32,
    /// Whether the transaction is parked, so that only an administrator can resolve it.
    pub parked: bool,
}

/// Counts of unresolved transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unresolved {
    /// Transactions that are still checked periodically.
    pub pending: usize,
    /// Transactions that are no longer checked.
    pub parked: usize,
}

impl State {
    /// An unresolved transaction.
    #[must_use]
    pub fn transaction(&self, number: u64) -> Option<Transaction> {
        self.transactions.get(number).map(|half| self.to_transaction(number, half))
    }

    /// The topic of an unresolved or recently resolved transaction.
    #[must_use]
    pub fn transaction_topic(&self, number: u64) -> Option<&Topic> {
        let pending = self.transactions.get(number).map(|half| half.topic);
        let ended = || self.transactions.resolution(number, self.stamp).map(|ended| ended.topic);
        let topic = pending.or_else(ended)?;
        self.topics.find_id(topic).map(TopicState::name)
    }

    /// Up to `limit` unresolved transactions after the number `after`, in order. Optionally
    /// restricted to one topic, or to parked transactions.
    #[must_use]
    pub fn transactions(
        &self,
        topic: Option<&Topic>,
        parked_only: bool,
        after: u64,
        limit: usize,
    ) -> Vec<Transaction> {
        let id = topic.map(|topic| self.topics.id(topic));
        let wanted = |half: &Half| {
            (half.parked || !parked_only) && id.is_none_or(|id| id == Some(half.topic))
        };
        let found = self.transactions.after(after).filter(|(_, half)| wanted(half)).take(limit);
        found.map(|(number, half)| self.to_transaction(number, half)).collect()
    }

    #[must_use]
    pub fn unresolved(&self) -> Unresolved {
        let parked = self.transactions.parked();
        Unresolved { pending: self.transactions.len() - parked, parked }
    }

    /// Up to `limit` transactions whose check is due at `now`, most overdue first, of the topics
    /// that pass `wanted`.
    #[must_use]
    pub fn checks_due(
        &self,
        now: Timestamp,
        limit: usize,
        wanted: impl Fn(&Topic) -> bool,
    ) -> Vec<Transaction> {
        let mut due = Vec::new();
        for (topic, checks) in self.transactions.checks() {
            if wanted(self.topics.get(topic).name()) {
                due.extend(checks.take_while(|(at, _)| *at <= now).take(limit));
            }
        }
        due.sort_unstable();
        due.truncate(limit);
        due.into_iter().filter_map(|(_, number)| self.transaction(number)).collect()
    }

    /// The time of the next transaction check among the topics that pass `wanted`.
    #[must_use]
    pub fn next_check(&self, wanted: impl Fn(&Topic) -> bool) -> Option<Timestamp> {
        let topics = self.transactions.checks();
        let wanted = topics.filter(|(topic, _)| wanted(self.topics.get(*topic).name()));
        wanted.filter_map(|(_, mut checks)| checks.next()).map(|(at, _)| at).min()
    }

    /// The senders of a topic's pending transactions.
    pub(crate) fn transaction_senders(&self, topic: &Topic) -> Vec<ClientId> {
        let id = self.topics.id(topic);
        let checks = self
            .transactions
            .checks()
            .filter(|(of, _)| Some(*of) == id)
            .flat_map(|(_, checks)| checks);
        let halves = checks.filter_map(|(_, number)| self.transactions.get(number));
        let senders: std::collections::BTreeSet<_> = halves.map(|half| &half.client).collect();
        senders.into_iter().cloned().collect()
    }

    fn to_transaction(&self, number: u64, half: &Half) -> Transaction {
        Transaction {
            number,
            topic: self.topics.get(half.topic).name().clone(),
            queue: half.queue,
            client: half.client.clone(),
            position: half.position,
            len: half.len,
            born: half.born,
            next_check: half.next_check,
            checks: half.checks,
            parked: half.parked,
        }
    }
}
