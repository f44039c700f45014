//! Send deduplication: maps a retried send to the location of its first attempt.
//!
//! A send is remembered for `limits::DEDUPE_WINDOW` of log time, and while it is among the last
//! `limits::DEDUPE_SENDS` of the broker group. Lookups check both limits, so the timing of
//! eviction does not affect results.
//!
//! Memory holds only fingerprints. A match is confirmed in the store, so a new send costs no read.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use commitlog::Bug;
use proto::{QueueId, QueueOffset, Timestamp};

use super::fingerprints::{Fingerprint, Fingerprints};
use super::keys;
use super::keys::dedupe::DedupEntry;
use crate::machine::base::{DigestHasher, Frontier, limits};
use crate::store::{self, Batch, Kv, TopicId};

/// Maximum sends per store record, so that a record can be found from any number within it.
const RECORD_MAX: usize = 1024;

/// Sends between two seek points, unless a whole window passes first. A lookup reads at most this many records.
const SEEK_INTERVAL: u64 = 32;

#[derive(Debug)]
pub(crate) struct Dedupe {
    kv: Arc<dyn Kv>,
    /// How many of the latest sends are deduplicated.
    max_sends: u64,
    /// The latest send of each id.
    index: Fingerprints,
    /// The first number and the stamp of some records. Sends before the first are forgotten.
    seek_points: VecDeque<(u64, Timestamp)>,
    /// Number of the first send that the store does not have.
    stored: u64,
    /// The sends from `stored` on.
    pending: Vec<(DedupEntry, Timestamp)>,
    /// How many of `pending` are in a batch.
    batched: usize,
    /// Digest of all sends ever recorded.
    digest: u64,
}

/// A send in the window.
struct Recorded {
    number: u64,
    send: DedupEntry,
    stamp: Timestamp,
}

impl Dedupe {
    pub(crate) fn load(
        kv: Arc<dyn Kv>,
        frontier: &Frontier,
        max_sends: u64,
    ) -> Result<Self, store::Error> {
        let window = frontier.dedupe_next.saturating_sub(max_sends)..frontier.dedupe_next;
        let mut index = Fingerprints::new();
        let mut seek_points = VecDeque::new();
        // The latest send of each id that may be repeated, so that no id takes many slots.
        let mut matches = BTreeMap::new();
        let mut next = None;
        keys::dedupe::load(
            &*kv,
            window.start.saturating_sub(RECORD_MAX as u64),
            |first, stamp, sends| {
                let end = first + sends.len() as u64;
                if end <= window.start {
                    return;
                }
                assert_eq!(
                    next.replace(end).unwrap_or(first),
                    first,
                    "remembered sends follow each other"
                );
                add_seek_point(&mut seek_points, first, stamp);
                for (number, send) in
                    (first..).zip(sends).filter(|(number, _)| window.contains(number))
                {
                    let fingerprint = index.of(send.id);
                    if index.candidates(fingerprint, window.clone()).next().is_some() {
                        matches.insert(send.id, number);
                    } else {
                        index.insert(fingerprint, number, &window);
                    }
                }
            },
        )?;
        assert_eq!(
            next.unwrap_or(window.end),
            window.end,
            "the last remembered send is in the store"
        );
        // Lookups take the latest of an id's sends, so the earlier one may stay in the index.
        for (id, number) in matches {
            index.insert(index.of(id), number, &window);
        }
        let stored = window.end;
        let digest = frontier.dedupe_digest;
        Ok(Self {
            kv,
            max_sends,
            index,
            seek_points,
            stored,
            pending: Vec::new(),
            batched: 0,
            digest,
        })
    }

    /// The number of sends ever recorded, and their digest.
    pub(crate) fn counters(&self) -> (u64, u64) {
        (self.window().end, self.digest)
    }

    /// The queue and offset of an earlier attempt's message, for a send that has a dedup id.
    pub(crate) fn find(
        &self,
        id: Option<u128>,
        topic: TopicId,
        now: Timestamp,
    ) -> Result<Option<(QueueId, QueueOffset)>, store::Error> {
        let Some(id) = id else { return Ok(None) };
        let window = if Bug::B24.is_injected() {
            std::time::Duration::from_millis(100)
        } else {
            limits::DEDUPE_WINDOW
        };
        let Some(earlier) = self.latest(id, self.index.of(id))? else { return Ok(None) };

        // The age is checked here, so the result does not depend on when records are evicted. The
        // topic's id differs if the topic was deleted and created again.
        let is_repeat = earlier.stamp.plus(window) > now && earlier.send.topic == topic;
        Ok(is_repeat.then_some((earlier.send.queue, earlier.send.offset)))
    }

    /// The log time at which a send was first stored.
    pub(crate) fn stamp_of(&self, id: u128) -> Result<Option<Timestamp>, store::Error> {
        Ok(self.latest(id, self.index.of(id))?.map(|found| found.stamp))
    }

    /// Records where a send was stored, for its retries.
    pub(crate) fn remember(
        &mut self,
        send: DedupEntry,
        stamp: Timestamp,
    ) -> Result<(), store::Error> {
        // Only the latest send of an id counts, so an earlier one gives up its slot in the index.
        let fingerprint = self.index.of(send.id);
        if let Some(earlier) = self.latest(send.id, fingerprint)? {
            self.index.remove(fingerprint, earlier.number);
        }

        // The send's number is the end of the window before the send is added.
        let window = self.window();
        self.index.insert(fingerprint, window.end, &window);
        self.pending.push((send, stamp));

        let hasher = DigestHasher(self.digest).bytes(&send.id.to_be_bytes());
        self.digest = hasher.word(send.queue.0.into()).word(send.offset.0).0;
        Ok(())
    }

    /// Adds the sends recorded since the last call to the batch.
    pub(crate) fn write(&mut self, batch: &mut Batch) {
        let mut sends = Vec::new();
        let by_stamp = self.pending[self.batched..].chunk_by(|a, b| a.1 == b.1);
        for record in by_stamp.flat_map(|all| all.chunks(RECORD_MAX)) {
            let first = self.stored + self.batched as u64;
            let stamp = record[0].1;
            sends.clear();
            sends.extend(record.iter().map(|(send, _)| *send));
            keys::dedupe::put(batch, first, stamp, &sends);
            add_seek_point(&mut self.seek_points, first, stamp);
            self.batched += record.len();
        }
    }

    /// Called after the batch is written.
    pub(crate) fn written(&mut self) {
        const KEPT_CAPACITY: usize = 8192;
        self.stored += self.batched as u64;
        self.pending.drain(..std::mem::take(&mut self.batched));
        self.pending.shrink_to(KEPT_CAPACITY);
    }

    /// Forgets records that are outside the window. Returns a number below which no record is
    /// needed, if it changed.
    pub(crate) fn forget(&mut self, now: Timestamp) -> Option<u64> {
        let oldest = self.window().start;
        let outside = self.seek_points.partition_point(|(first, stamp)| {
            *first <= oldest || stamp.plus(limits::DEDUPE_WINDOW) <= now
        });
        // The sends after the last of these may be inside.
        self.seek_points.drain(..outside.saturating_sub(1));
        (outside > 1).then(|| self.seek_points[0].0)
    }

    /// The numbers of the sends that are among the latest `max_sends`, and not forgotten.
    fn window(&self) -> Range<u64> {
        let next = self.stored + self.pending.len() as u64;
        let first = self.seek_points.front().map_or(self.stored, |(first, _)| *first);
        first.max(next.saturating_sub(self.max_sends))..next
    }

    fn latest(&self, id: u128, fingerprint: Fingerprint) -> Result<Option<Recorded>, store::Error> {
        let mut latest: Option<Recorded> = None;
        for number in self.index.candidates(fingerprint, self.window()) {
            let (send, stamp) = self.get(number)?;
            if send.id == id && latest.as_ref().is_none_or(|other| other.number < number) {
                latest = Some(Recorded { number, send, stamp });
            }
        }
        Ok(latest)
    }

    fn get(&self, number: u64) -> Result<(DedupEntry, Timestamp), store::Error> {
        if let Some(index) = number.checked_sub(self.stored) {
            return Ok(self.pending[usize::try_from(index).expect("it is in memory")]);
        }
        let after = self.seek_points.partition_point(|(first, _)| *first <= number);
        keys::dedupe::get(&*self.kv, self.seek_points[after - 1].0, number)
    }
}

fn add_seek_point(points: &mut VecDeque<(u64, Timestamp)>, first: u64, stamp: Timestamp) {
    // Records are forgotten up to a seek point, and on a quiet broker each is a file of its own.
    let is_far = |(last, time): &(u64, Timestamp)| {
        first - last >= SEEK_INTERVAL || time.plus(limits::DEDUPE_WINDOW) <= stamp
    };
    if points.back().is_none_or(is_far) {
        points.push_back((first, stamp));
    }
}

/// Sentinel queue id in a dedup entry whose message got a timer; the offset is then the timer's
/// number. No real queue has this id; see `limits::QUEUES`. Persisted in dedup records.
pub(crate) const DELAYED: QueueId = QueueId(u32::MAX - 30);

/// Sentinel queue id in the dedup entry of a half message; the offset is then the transaction's
/// number. No real queue has this id.
pub(crate) const HALF: QueueId = QueueId(u32::MAX - 40);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::Memory;

    const TOPIC: TopicId = TopicId(3);

    fn seen(id: u128, offset: u64) -> DedupEntry {
        DedupEntry { id, topic: TOPIC, queue: QueueId(1), offset: QueueOffset(offset) }
    }

    fn after(sends: u64) -> Dedupe {
        let frontier = Frontier { dedupe_next: sends, ..Frontier::default() };
        Dedupe::load(Arc::new(Memory::new()), &frontier, limits::DEDUPE_SENDS).unwrap()
    }

    fn found(dedupe: &Dedupe, id: u128, now: u64) -> Option<u64> {
        dedupe.find(Some(id), TOPIC, Timestamp(now)).unwrap().map(|(_, offset)| offset.0)
    }

    fn write(dedupe: &mut Dedupe, now: u64) {
        let mut batch = Batch::default();
        dedupe.write(&mut batch);
        dedupe.kv.write(&batch).unwrap();
        dedupe.written();
        if let Some(number) = dedupe.forget(Timestamp(now)) {
            keys::dedupe::trim(&*dedupe.kv, number).unwrap();
        }
    }

    /// Runs `check` before a write, after it, and after a restart.
    fn at_each_stage(mut dedupe: Dedupe, now: u64, check: impl Fn(&Dedupe)) {
        check(&dedupe);
        write(&mut dedupe, now);
        check(&dedupe);
        let (dedupe_next, dedupe_digest) = dedupe.counters();
        let frontier = Frontier { dedupe_next, dedupe_digest, ..Frontier::default() };
        let again = Dedupe::load(Arc::clone(&dedupe.kv), &frontier, dedupe.max_sends).unwrap();
        assert_eq!(again.counters(), dedupe.counters());
        check(&again);
    }

    #[test]
    fn a_send_is_known_until_its_window_ends() {
        let mut dedupe = after(0);
        dedupe.remember(seen(7, 1), Timestamp(1000)).unwrap();
        at_each_stage(dedupe, 1000, |dedupe| {
            assert_eq!(found(dedupe, 7, 600_999), Some(1));
            assert_eq!(found(dedupe, 7, 601_000), None);
            assert_eq!(dedupe.find(Some(7), TopicId(4), Timestamp(1000)).unwrap(), None);
            assert_eq!(found(dedupe, 8, 1000), None);
        });
    }

    #[test]
    fn only_the_latest_sends_are_known_and_take_14_mib() {
        const BEYOND: u64 = 400_000;
        let mut dedupe = after(0);
        for number in 0..limits::DEDUPE_SENDS + BEYOND {
            dedupe.remember(seen(number.into(), number), Timestamp(0)).unwrap();
        }
        for _ in 0..2 {
            assert_eq!(found(&dedupe, (BEYOND - 1).into(), 0), None);
            assert_eq!(found(&dedupe, BEYOND.into(), 0), Some(BEYOND));
            write(&mut dedupe, 0);
        }
        assert!(dedupe.index.bytes() < 14 << 20, "{}", dedupe.index.bytes());
    }

    #[test]
    fn the_last_send_with_an_id_counts_and_the_others_take_no_slots() {
        let mut dedupe = after(0);
        (0..100).for_each(|n| dedupe.remember(seen(7, n), Timestamp(n)).unwrap());
        at_each_stage(dedupe, 600_098, |dedupe| {
            assert_eq!(found(dedupe, 7, 600_098), Some(99));
            assert!(dedupe.index.candidates(dedupe.index.of(7), 0..100).count() <= 2);
        });
    }

    #[test]
    fn a_trickle_leaves_few_records_in_the_store() {
        const APART_MS: u64 = 300_000;
        let mut dedupe = after(0);
        for n in 0..100 {
            dedupe.remember(seen(n.into(), n), Timestamp(n * APART_MS)).unwrap();
            write(&mut dedupe, n * APART_MS);
        }
        let mut records = 0;
        keys::dedupe::load(&*dedupe.kv, 0, |_, _, _| records += 1).unwrap();
        assert_eq!(records, 4);
        at_each_stage(dedupe, 99 * APART_MS, |dedupe| {
            let known = [97, 98, 99].map(|id| found(dedupe, id, 99 * APART_MS));
            assert_eq!(known, [None, Some(98), Some(99)]);
        });
    }

    #[test]
    fn an_equal_fingerprint_is_not_a_repeat() {
        let mut dedupe = after(0);
        dedupe.remember(seen(7, 1), Timestamp(0)).unwrap();
        for other in [8, 9] {
            dedupe.index.insert(dedupe.index.of(other), 0, &(0..1));
        }
        dedupe.remember(seen(9, 2), Timestamp(0)).unwrap();
        at_each_stage(dedupe, 0, |dedupe| {
            assert_eq!([7, 8, 9].map(|id| found(dedupe, id, 0)), [Some(1), None, Some(2)]);
        });
    }

    #[test]
    fn sends_expire_one_by_one_in_records_of_any_size_and_past_2_to_the_32() {
        for per_stamp in [1, 7, 1500] {
            let mut dedupe = after(u64::from(u32::MAX) - 3500);
            for n in 0..4500 {
                dedupe.remember(seen(n.into(), n), Timestamp(n / per_stamp)).unwrap();
            }
            let expired = 2000 / per_stamp;
            at_each_stage(dedupe, 600_000 + expired, |dedupe| {
                for n in (0..4500).step_by(23) {
                    let expected = (n / per_stamp > expired).then_some(n);
                    assert_eq!(found(dedupe, n.into(), 600_000 + expired), expected);
                }
            });
        }
    }
}
