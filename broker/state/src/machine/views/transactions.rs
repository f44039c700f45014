//! Read-only queries on transactions.

use commitlog::position::LogOffset;
use proto::{ClientId, QueueId, Timestamp, Topic};

use crate::machine::catalog::TopicState;
use crate::machine::state::State;
use crate::machine::transactions::keys::half::Half;
use crate::store::TopicId;

/// A gRPC client or a classic producer group, with the topic that it sent half messages to.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Sender {
    pub topic: Topic,
    pub client: ClientId,
}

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
        let ended =
            || self.transactions.resolution(number, self.core.stamp).map(|ended| ended.topic);
        let topic = pending.or_else(ended)?;
        self.catalog.topics.find_id(topic).map(TopicState::name)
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
        let later: Box<dyn Iterator<Item = (u64, &Half)>> =
            match topic.map(|topic| self.catalog.topics.id(topic)) {
                None => Box::new(self.transactions.after(after)),
                Some(Some(id)) => Box::new(self.transactions.of_topic_after(id, after)),
                Some(None) => return Vec::new(),
            };

        let found = later.filter(|(_, half)| half.parked || !parked_only).take(limit);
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
        for (topic, senders) in self.transactions.checks() {
            if wanted(self.catalog.topics.get(*topic).name()) {
                for checks in senders.values() {
                    due.extend(checks.range(..=(now, u64::MAX)).take(limit).copied());
                }
            }
        }
        due.sort_unstable();
        due.truncate(limit);
        due.into_iter().filter_map(|(_, number)| self.transaction(number)).collect()
    }

    /// The time of the next transaction check among the topics that pass `wanted`.
    #[must_use]
    pub fn next_check(&self, wanted: impl Fn(&Topic) -> bool) -> Option<Timestamp> {
        let topics = self.transactions.checks().keys();
        let checks = topics.flat_map(|topic| self.first_checks(*topic));
        checks.filter(|(sender, _)| wanted(&sender.topic)).map(|(_, at)| at).min()
    }

    /// The time of the next check for each sender of a topic.
    pub fn first_checks(&self, id: TopicId) -> Vec<(Sender, Timestamp)> {
        let topic = self.catalog.topics.get(id).name();

        let mut all = Vec::new();
        for (client, checks) in self.transactions.checks().get(&id).into_iter().flatten() {
            if let Some((at, _)) = checks.first() {
                all.push((Sender { topic: topic.clone(), client: client.clone() }, *at));
            }
        }
        all
    }

    /// [`State::checks_due`] for one topic and sender.
    pub fn checks_due_of(&self, sender: &Sender, now: Timestamp, limit: usize) -> Vec<Transaction> {
        let checks = self
            .catalog
            .topics
            .id(&sender.topic)
            .and_then(|id| self.transactions.checks().get(&id)?.get(&sender.client));
        let due =
            checks.into_iter().flat_map(|checks| checks.range(..=(now, u64::MAX))).take(limit);
        due.filter_map(|(_, number)| self.transaction(*number)).collect()
    }

    /// The senders of a topic's pending transactions.
    pub fn transaction_senders(&self, topic: &Topic) -> Vec<ClientId> {
        let senders =
            self.catalog.topics.id(topic).and_then(|id| self.transactions.checks().get(&id));
        senders.into_iter().flat_map(|senders| senders.keys().cloned()).collect()
    }

    fn to_transaction(&self, number: u64, half: &Half) -> Transaction {
        Transaction {
            number,
            topic: self.catalog.topics.get(half.topic).name().clone(),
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
