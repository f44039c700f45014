//! Reads transactions from this node's state.

use proto::{Timestamp, Topic};

use super::log::View;
use super::pages::PAGE;
use crate::machine::{Sender, Transaction, Unresolved};
use crate::replica::signals::alarm::Alarm;

impl View {
    /// An unresolved transaction.
    pub fn transaction(&self, number: u64) -> Option<Transaction> {
        self.state.read().transaction(number)
    }

    /// The topic of an unresolved or recently ended transaction.
    pub fn transaction_topic(&self, number: u64) -> Option<Topic> {
        self.state.read().transaction_topic(number).cloned()
    }

    /// Unresolved transactions with a number above `after`; see `State::transactions`.
    pub fn transactions(
        &self,
        topic: Option<&Topic>,
        parked_only: bool,
        after: u64,
        most: usize,
    ) -> Vec<Transaction> {
        let mut found = Vec::new();
        let mut next = Some(after);
        while let Some(after) = next.filter(|_| found.len() < most) {
            let page = self.state.read().transactions(topic, false, after, PAGE);
            next = page.get(PAGE - 1).map(|last| last.number);
            found.extend(page.into_iter().filter(|transaction| transaction.parked || !parked_only));
        }

        found.truncate(most);
        found
    }

    /// The time of the next check for each topic and sender.
    pub(crate) fn first_checks(&self) -> Vec<(Sender, Timestamp)> {
        self.list(|state| state.transactions.checks(), |state, topic, _| state.first_checks(*topic))
    }

    /// Counts of unresolved transactions.
    pub fn unresolved(&self) -> Unresolved {
        self.state.read().unresolved()
    }

    /// Transactions of `wanted` topics whose check is due at `now`.
    pub fn checks_due(
        &self,
        now: Timestamp,
        most: usize,
        wanted: impl Fn(&Topic) -> bool,
    ) -> Vec<Transaction> {
        self.state.read().checks_due(now, most, wanted)
    }

    /// When the next check of a `wanted` topic is due.
    pub fn next_check(&self, wanted: impl Fn(&Topic) -> bool) -> Option<Timestamp> {
        self.state.read().next_check(wanted)
    }

    /// Fires when a transaction check becomes due earlier than expected.
    pub fn check_alarm(&self) -> &Alarm {
        &self.signals.checks
    }
}
