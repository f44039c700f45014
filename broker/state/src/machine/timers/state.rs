//! Pending timers: all in the store, the earliest ones also in memory.
//!
//! The in-memory subset depends on batching and restarts, but never affects outcomes, because every
//! lookup falls back to the store.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use commitlog::{Bug, position::LogOffset};
use proto::Timestamp;

use super::{keys, keys::timer::Timer, keys::timer_counts::Counters};
use crate::machine::base::{DigestHasher, TimerId};
use crate::store::{self, Batch, Kv, TopicId};

/// Maximum timers in memory: 8 MiB, at about 120 bytes each. One call of `apply` may exceed it by
/// the timers that it adds.
const NEAR_MAX: usize = 65_536;
/// Timers left in memory after an eviction, and loaded when none is left. Enough for several
/// seconds of firing at the peak rate.
const NEAR_TARGET: usize = 32_768;

#[derive(Debug)]
pub struct Timers {
    near: BTreeMap<TimerId, Timer>,
    /// `near` holds exactly the pending timers before this id. `None` if all timers are in memory.
    horizon: Option<TimerId>,
    /// Changes at or beyond the horizon that are not in the store yet: a set timer, or `None` for a
    /// removed one.
    unwritten: BTreeMap<TimerId, Option<Timer>>,
    /// Recall records that are not in the store yet.
    recalled: BTreeMap<TimerId, TopicId>,
    counters: Counters,
    /// Pending timers per topic. Topics without any are omitted.
    pending: BTreeMap<TopicId, u64>,
    total: u64,
    /// Topics whose count changed since the last write.
    touched: BTreeSet<TopicId>,
}

/// The result of looking up a timer to recall.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RecallLookup {
    /// The timer was pending, and is now removed.
    Recalled(Timer),
    /// The timer is pending, but belongs to another topic.
    OtherTopic,
    /// No such timer is pending.
    NotPending,
}

impl Timers {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut all = Self {
            near: BTreeMap::new(),
            horizon: Some(TimerId { due: Timestamp(0), number: 0 }),
            unwritten: BTreeMap::new(),
            recalled: BTreeMap::new(),
            counters: keys::timer_counts::load(kv)?,
            pending: BTreeMap::new(),
            total: 0,
            touched: BTreeSet::new(),
        };
        keys::timer_counts::load_pending(kv, |topic, pending| {
            all.pending.insert(topic, pending);
            all.total += pending;
        })?;
        all.fetch(kv)?;
        Ok(all)
    }

    /// Number of pending timers.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Number of pending timers of a topic.
    pub(crate) fn pending(&self, topic: TopicId) -> u64 {
        self.pending.get(&topic).copied().unwrap_or_default()
    }

    /// The number of timers of each topic that has any, including deleted ones.
    pub fn pending_by_topic(&self) -> &BTreeMap<TopicId, u64> {
        &self.pending
    }

    /// The earliest due time. Valid only between calls of `apply`.
    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.near.keys().next().map(|id| id.due)
    }

    /// Whether a timer of this number was ever set.
    pub(super) fn was_set(&self, number: u64) -> bool {
        number < self.counters.next
    }

    /// Raises the next timer's number, and returns the numbers that this skips.
    pub(crate) fn skip_to(&mut self, batch: &mut Batch, number: u64) -> std::ops::Range<u64> {
        let skipped = self.counters.next..number.max(self.counters.next);
        self.counters.next = skipped.end;
        keys::timer_counts::put(batch, self.counters);
        skipped
    }

    pub(crate) fn set(&mut self, batch: &mut Batch, due: Timestamp, timer: Timer) -> TimerId {
        let id = TimerId { due, number: self.counters.next };
        self.counters.next += 1;
        self.counters.digest = self.counters.digest.wrapping_add(digest(id, &timer));
        keys::timer::put(batch, id, &timer);
        *self.pending.entry(timer.topic).or_default() += 1;
        self.total += 1;
        self.touched.insert(timer.topic);
        if self.is_near(id) {
            self.near.insert(id, timer);
        } else {
            self.unwritten.insert(id, Some(timer));
        }
        id
    }

    /// Removes and returns the first timer that is due.
    pub(crate) fn take_due(
        &mut self,
        kv: &dyn Kv,
        batch: &mut Batch,
        now: Timestamp,
    ) -> Result<Option<(TimerId, Timer)>, store::Error> {
        self.fetch_if_none(kv)?;
        match self.near.first_entry() {
            Some(first) if first.key().due <= now => {
                let (id, timer) = first.remove_entry();
                self.on_removed(batch, id, &timer);
                Ok(Some((id, timer)))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Removes a timer of a topic, and records that it was recalled.
    pub(crate) fn recall(
        &mut self,
        kv: &dyn Kv,
        batch: &mut Batch,
        id: TimerId,
        topic: TopicId,
    ) -> Result<RecallLookup, store::Error> {
        let timer = match self.find(kv, id)? {
            None => return Ok(RecallLookup::NotPending),
            Some(timer) if timer.topic != topic => return Ok(RecallLookup::OtherTopic),
            Some(timer) => timer,
        };
        if self.near.remove(&id).is_none() {
            self.unwritten.insert(id, None);
        }
        self.on_removed(batch, id, &timer);
        self.remember(batch, id, topic);
        Ok(RecallLookup::Recalled(timer))
    }

    /// The timer, if it is pending.
    pub(crate) fn find(&self, kv: &dyn Kv, id: TimerId) -> Result<Option<Timer>, store::Error> {
        Ok(match (self.is_near(id), self.unwritten.get(&id)) {
            (true, _) => self.near.get(&id).cloned(),
            (false, Some(unwritten)) => unwritten.clone(),
            (false, None) => keys::timer::get(kv, id)?,
        })
    }

    /// Points a pending timer at its relocated message, if it still points to `from`. Returns the
    /// timer's topic, or `None` if there is no such timer.
    pub(crate) fn relocate(
        &mut self,
        kv: &dyn Kv,
        batch: &mut Batch,
        id: TimerId,
        from: LogOffset,
        len: u32,
        to: LogOffset,
    ) -> Result<Option<TopicId>, store::Error> {
        let found = self.find(kv, id)?.filter(|timer| timer.position == from && timer.len == len);
        let Some(mut timer) = found else { return Ok(None) };
        self.counters.digest = self.counters.digest.wrapping_sub(digest(id, &timer));
        timer.position = to;
        self.counters.digest = self.counters.digest.wrapping_add(digest(id, &timer));
        keys::timer::put(batch, id, &timer);
        let topic = timer.topic;
        self.touched.insert(topic);
        if self.is_near(id) {
            self.near.insert(id, timer);
        } else {
            self.unwritten.insert(id, Some(timer));
        }
        Ok(Some(topic))
    }

    /// Records that a message of a topic was not delivered and never will be.
    pub(crate) fn remember(&mut self, batch: &mut Batch, id: TimerId, topic: TopicId) {
        keys::recalled::put(batch, id, topic);
        self.recalled.insert(id, topic);
    }

    /// The topic of a message that was recalled, or dropped with its topic.
    pub(crate) fn recalled(
        &self,
        kv: &dyn Kv,
        id: TimerId,
    ) -> Result<Option<TopicId>, store::Error> {
        match self.recalled.get(&id) {
            Some(topic) => Ok(Some(*topic)),
            None => keys::recalled::get(kv, id),
        }
    }

    /// Adds the counters to the batch, where they changed.
    pub(crate) fn write(&mut self, batch: &mut Batch) {
        if self.touched.is_empty() {
            return;
        }
        for topic in std::mem::take(&mut self.touched) {
            keys::timer_counts::put_pending(batch, topic, self.pending(topic));
        }
        keys::timer_counts::put(batch, self.counters);
    }

    /// Called after the batch is written: evicts or loads timers as needed.
    pub(crate) fn written(&mut self, kv: &dyn Kv) -> Result<(), store::Error> {
        self.unwritten.clear();
        self.recalled.clear();
        if self.near.len() > NEAR_MAX {
            let horizon = *self.near.keys().nth(NEAR_TARGET).expect("there are more");
            self.near.split_off(&horizon);
            self.horizon = Some(horizon);
        }
        self.fetch_if_none(kv)
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        let fold = fold.word(self.counters.next).word(self.counters.digest);
        self.pending
            .iter()
            .fold(fold, |fold, (topic, pending)| fold.word(topic.0.into()).word(*pending))
    }

    fn is_near(&self, id: TimerId) -> bool {
        self.horizon.is_none_or(|horizon| id < horizon)
    }

    fn on_removed(&mut self, batch: &mut Batch, id: TimerId, timer: &Timer) {
        if Bug::B14.is_injected() {
            return;
        }
        keys::timer::delete(batch, id);
        self.counters.digest = self.counters.digest.wrapping_sub(digest(id, timer));
        let pending = self.pending.get_mut(&timer.topic).expect("it was counted");
        *pending -= 1;
        if *pending == 0 {
            self.pending.remove(&timer.topic);
        }
        self.total -= 1;
        self.touched.insert(timer.topic);
    }

    fn fetch_if_none(&mut self, kv: &dyn Kv) -> Result<(), store::Error> {
        if self.near.is_empty() && self.total > 0 { self.fetch(kv) } else { Ok(()) }
    }

    /// Advances the horizon by loading the next timers from the store.
    fn fetch(&mut self, kv: &dyn Kv) -> Result<(), store::Error> {
        let Some(from) = self.horizon.take() else {
            return Ok(());
        };
        let mut left = NEAR_TARGET;
        keys::timer::scan(kv, from, |id, timer| {
            if left == 0 {
                self.horizon = Some(id);
                return ControlFlow::Break(());
            }
            // Skip timers that were removed since the last write.
            if !matches!(self.unwritten.get(&id), Some(None)) {
                self.near.insert(id, timer);
                left -= 1;
            }
            ControlFlow::Continue(())
        })?;
        let beyond = match self.horizon {
            Some(horizon) => self.unwritten.split_off(&horizon),
            None => BTreeMap::new(),
        };
        for (id, change) in std::mem::replace(&mut self.unwritten, beyond) {
            if let Some(timer) = change {
                self.near.insert(id, timer);
            }
        }
        Ok(())
    }
}

/// The hash of one timer. Hashes are summed over all pending timers, so the digest is
/// order-independent.
fn digest(id: TimerId, timer: &Timer) -> u64 {
    let fold = DigestHasher(id.due.0).word(id.number).word(timer.topic.0.into());
    let fold = fold.word(timer.queue.0.into()).word(timer.position.0).word(timer.len.into());
    let fold = fold.word(timer.tag_hash).word(timer.sent.0);
    let fold = timer.retry.as_ref().map_or(fold, |retry| retry.fold(fold));
    timer.key_hashes.iter().fold(fold, |fold, hash| fold.word(*hash)).0
}

#[cfg(test)]
mod tests {
    use proto::QueueId;

    use super::*;
    use crate::store::memory::Memory;

    const TOPIC: TopicId = TopicId(1);

    fn timer(n: u64) -> Timer {
        Timer {
            topic: TOPIC,
            queue: QueueId(0),
            position: LogOffset(n),
            len: 1,
            checksum: None,
            tag_hash: 0,
            sent: Timestamp(0),
            key_hashes: Box::default(),
            retry: None,
        }
    }

    struct Bench {
        kv: Memory,
        timers: Timers,
        batch: Batch,
    }

    impl Bench {
        fn new() -> Self {
            let kv = Memory::new();
            Self { timers: Timers::load(&kv).unwrap(), kv, batch: Batch::default() }
        }

        fn set(&mut self, due: u64) -> TimerId {
            self.timers.set(&mut self.batch, Timestamp(due), timer(due))
        }

        fn write(&mut self) {
            self.timers.write(&mut self.batch);
            self.kv.write(&self.batch).unwrap();
            self.batch.clear();
            self.timers.written(&self.kv).unwrap();
        }

        fn take(&mut self, now: u64) -> Option<u64> {
            let due = self.timers.take_due(&self.kv, &mut self.batch, Timestamp(now)).unwrap();
            due.map(|(id, timer)| {
                assert_eq!(id.due.0, timer.position.0);
                id.due.0
            })
        }

        fn recall(&mut self, id: TimerId) -> bool {
            let found = self.timers.recall(&self.kv, &mut self.batch, id, TOPIC).unwrap();
            matches!(found, RecallLookup::Recalled(_))
        }

        fn restart(&mut self) {
            let before = self.timers.fold(DigestHasher(0));
            self.timers = Timers::load(&self.kv).unwrap();
            assert_eq!(self.timers.fold(DigestHasher(0)), before);
        }
    }

    /// Uses more timers than fit in memory, all in one call of `apply`.
    #[test]
    fn timers_beyond_the_horizon_fire_in_order_too() {
        let many = 3 * NEAR_MAX as u64;
        let mut bench = Bench::new();
        (0..many).rev().step_by(2).for_each(|due| {
            bench.set(due);
        });
        bench.write();
        assert_eq!(bench.timers.near.len(), NEAR_TARGET);
        // Timers on both sides of the horizon, still unwritten when they fire.
        (0..many).step_by(2).for_each(|due| {
            bench.set(due);
        });
        assert_eq!(bench.timers.total(), many);
        let half = (0..many / 2).map(|_| bench.take(many).unwrap());
        assert!(half.eq(0..many / 2));
        bench.write();
        bench.restart();
        let rest: Vec<_> = std::iter::from_fn(|| bench.take(many)).collect();
        assert!(rest.into_iter().eq(many / 2..many));
        bench.write();
        bench.restart();
        assert_eq!((bench.timers.total(), bench.timers.next_due()), (0, None));
    }

    #[test]
    fn memory_stays_bounded_and_never_runs_dry() {
        let mut bench = Bench::new();
        for round in 0..5 * NEAR_MAX as u64 / 1000 {
            (0..1000).for_each(|n| {
                bench.set(round * 1000 + n);
            });
            bench.write();
            assert!(bench.timers.near.len() <= NEAR_MAX);
        }
        while bench.timers.total() > 0 {
            assert!(bench.timers.next_due().is_some());
            (0..1000).for_each(|_| {
                bench.take(u64::MAX);
            });
            bench.write();
        }
    }

    #[test]
    fn a_timer_is_taken_back_wherever_it_is() {
        let mut bench = Bench::new();
        (0..=NEAR_MAX as u64).for_each(|due| {
            bench.set(due);
        });
        bench.write();
        let at = |due: u64| TimerId { due: Timestamp(due), number: due };
        let far = NEAR_MAX as u64;
        let fresh = bench.set(far + 5);
        for id in [at(3), at(far), fresh] {
            assert!(bench.recall(id));
            assert!(!bench.recall(id), "it is gone before it is written");
            assert_eq!(bench.timers.recalled(&bench.kv, id).unwrap(), Some(TOPIC));
        }
        assert!(!bench.recall(at(far + 9)));
        // Crosses the horizon while the recalls are not in the store yet.
        let fired: Vec<_> = std::iter::from_fn(|| bench.take(u64::MAX)).collect();
        assert!(fired.into_iter().eq((0..far).filter(|due| *due != 3)));
        bench.write();
        bench.restart();
        assert!(!bench.recall(at(far)));
        assert_eq!(bench.timers.recalled(&bench.kv, at(far)).unwrap(), Some(TOPIC));
        assert_eq!(bench.timers.pending(TOPIC), 0);
    }
}
