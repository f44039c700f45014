//! The in-memory table of unresolved transactions and recent resolutions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use proto::{ClientId, Timestamp};

use super::half_keys::HalfKeys;
use super::{commands::encode_verdict, keys, keys::half::Half, keys::resolution::Resolution};
use crate::machine::base::{DigestHasher, limits};
use crate::store::{self, Kv, TopicId};

type Checks = BTreeSet<(Timestamp, u64)>;

#[derive(Debug, Default)]
pub struct Transactions {
    unresolved: BTreeMap<u64, Half>,
    /// The keys of `unresolved`, by topic.
    by_topic: BTreeSet<(TopicId, u64)>,
    /// How many of them each topic has. No count is 0.
    counts: BTreeMap<TopicId, u32>,
    pub(crate) keys: HalfKeys,
    /// The next check time and number of each transaction that is not parked, by topic and sender.
    checks: BTreeMap<TopicId, BTreeMap<ClientId, Checks>>,
    parked: usize,
    resolved: BTreeMap<u64, Resolution>,
    /// The end time and number of each resolved transaction.
    by_end: BTreeSet<(Timestamp, u64)>,
}

impl Transactions {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut all = Self { keys: HalfKeys::load(kv)?, ..Self::default() };
        keys::half::load(kv, |number, half| {
            all.insert(number, half);
            Ok(())
        })?;
        keys::resolution::load(kv, |number, resolution| {
            all.remember(number, resolution);
            Ok(())
        })?;
        Ok(all)
    }

    pub(crate) fn get(&self, number: u64) -> Option<&Half> {
        self.unresolved.get(&number)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &Half)> {
        self.unresolved.iter().map(|(number, half)| (*number, half))
    }

    pub fn by_number(&self) -> &BTreeMap<u64, Half> {
        &self.unresolved
    }

    /// The unresolved transactions of a topic after `number`, in order.
    pub(crate) fn of_topic_after(
        &self,
        topic: TopicId,
        number: u64,
    ) -> impl Iterator<Item = (u64, &Half)> {
        let later = (Excluded((topic, number)), Included((topic, u64::MAX)));
        self.by_topic.range(later).map(|(_, number)| (*number, &self.unresolved[number]))
    }

    /// The unresolved transactions after `number`, in order.
    pub(crate) fn after(&self, number: u64) -> impl Iterator<Item = (u64, &Half)> {
        let later = (Excluded(number), Unbounded);
        self.unresolved.range(later).map(|(number, half)| (*number, half))
    }

    /// Number of unresolved transactions.
    pub(crate) fn len(&self) -> usize {
        self.unresolved.len()
    }

    /// Number of a topic's unresolved transactions.
    pub(crate) fn count_of(&self, topic: TopicId) -> u32 {
        self.counts.get(&topic).copied().unwrap_or(0)
    }

    /// Number of parked transactions.
    pub(crate) fn parked(&self) -> usize {
        self.parked
    }

    /// Next checks with the numbers of their transactions, by topic and sender. No set is empty.
    pub fn checks(&self) -> &BTreeMap<TopicId, BTreeMap<ClientId, Checks>> {
        &self.checks
    }

    pub(crate) fn insert(&mut self, number: u64, half: Half) {
        self.index(number, &half);
        let before = self.unresolved.insert(number, half);
        assert!(before.is_none(), "transaction {number} is not stored twice");
    }

    /// Updates an unresolved transaction, and returns its new value.
    pub(crate) fn update(&mut self, number: u64, change: impl FnOnce(&mut Half)) -> Half {
        let mut half = self.take(number).expect("the caller looked it up");
        change(&mut half);
        self.insert(number, half.clone());
        half
    }

    /// The numbers of a topic's unresolved transactions.
    pub(crate) fn of_topic(&self, topic: TopicId) -> Vec<u64> {
        self.by_topic.range((topic, 0)..=(topic, u64::MAX)).map(|(_, number)| *number).collect()
    }

    pub(crate) fn take(&mut self, number: u64) -> Option<Half> {
        let half = self.unresolved.remove(&number)?;
        self.by_topic.remove(&(half.topic, number));
        let count = self.counts.get_mut(&half.topic).expect("it is counted");
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&half.topic);
        }

        if half.parked {
            self.parked -= 1;
        } else {
            let senders = self.checks.get_mut(&half.topic).expect("it is indexed");
            let checks = senders.get_mut(&half.client).expect("it is indexed");
            checks.remove(&(half.next_check, number));
            if checks.is_empty() {
                senders.remove(&half.client);
            }
            if senders.is_empty() {
                self.checks.remove(&half.topic);
            }
        }
        Some(half)
    }

    fn index(&mut self, number: u64, half: &Half) {
        self.by_topic.insert((half.topic, number));
        *self.counts.entry(half.topic).or_default() += 1;
        if half.parked {
            self.parked += 1;
        } else {
            let senders = self.checks.entry(half.topic).or_default();
            senders.entry(half.client.clone()).or_default().insert((half.next_check, number));
        }
    }

    /// A transaction's resolution, unless it has expired. The age is checked here, so the timing of
    /// eviction does not affect results.
    pub(crate) fn resolution(&self, number: u64, now: Timestamp) -> Option<&Resolution> {
        self.resolved.get(&number).filter(|resolution| is_recent(resolution.at, now))
    }

    pub(crate) fn remember(&mut self, number: u64, resolution: Resolution) {
        self.by_end.insert((resolution.at, number));
        self.resolved.insert(number, resolution);
    }

    /// Evicts and returns a bounded number of resolutions that exceed the age or count limit.
    /// Evicts more than one per call, so that a backlog shrinks.
    pub(crate) fn forget(&mut self, now: Timestamp, max: usize) -> Vec<(Timestamp, u64)> {
        const MAX_EVICTIONS: usize = 8;
        let mut gone = Vec::new();
        while gone.len() < MAX_EVICTIONS {
            let Some((at, number)) = self.by_end.first().copied() else { break };
            if is_recent(at, now) && self.by_end.len() <= max {
                break;
            }
            self.by_end.remove(&(at, number));
            self.resolved.remove(&number);
            gone.push((at, number));
        }
        gone
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        fold = fold.word(self.unresolved.len() as u64).word(self.resolved.len() as u64);
        for (number, half) in self.iter() {
            fold = fold.word(number).word(half.topic.0.into()).word(half.queue.0.into());
            fold = fold.word(half.position.0).word(half.len.into()).word(half.tag_hash);
            fold = fold.word(half.born.0).word(half.next_check.0).word(half.checks.into());
            fold = fold.word(half.parked.into()).bytes(half.client.as_str().as_bytes());
            fold = half.key_hashes.iter().fold(fold, |fold, hash| fold.word(*hash));
        }
        for (number, resolution) in &self.resolved {
            fold = fold.word(*number).word(resolution.at.0).word(resolution.topic.0.into());
            fold = fold.word(encode_verdict(resolution.verdict).into());
        }
        self.keys.fold(fold)
    }
}

fn is_recent(at: Timestamp, now: Timestamp) -> bool {
    at.plus(limits::RESOLUTION_WINDOW) > now
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::transactions::commands::Verdict;

    fn ended(at: u64) -> Resolution {
        Resolution { at: Timestamp(at), topic: TopicId(0), verdict: Verdict::Commit }
    }

    const DAY: u64 = 24 * 60 * 60 * 1000;

    #[test]
    fn an_end_is_known_for_a_day_and_then_forgotten_bit_by_bit() {
        let mut transactions = Transactions::default();
        (0..20).for_each(|number| transactions.remember(number, ended(number)));
        assert!(transactions.resolution(3, Timestamp(DAY + 2)).is_some());
        assert!(transactions.resolution(3, Timestamp(DAY + 3)).is_none());
        assert!(transactions.forget(Timestamp(DAY - 1), limits::RESOLUTIONS).is_empty());
        assert_eq!(transactions.forget(Timestamp(DAY), limits::RESOLUTIONS), [(Timestamp(0), 0)]);
        assert_eq!(transactions.forget(Timestamp(2 * DAY), limits::RESOLUTIONS).len(), 8);
        assert_eq!(transactions.resolved.len(), 11);
    }

    #[test]
    fn only_the_latest_ends_are_known() {
        let mut transactions = Transactions::default();
        for number in 0..=limits::RESOLUTIONS as u64 {
            transactions.remember(number, ended(number));
        }
        assert_eq!(transactions.forget(Timestamp(0), limits::RESOLUTIONS), [(Timestamp(0), 0)]);
        assert_eq!(transactions.resolved.len(), limits::RESOLUTIONS);
    }
}
