//! In-memory log metadata shared by a node's tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use commitlog::Spans;
use commitlog::position::{LogId, LogIndex, LogOffset};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::watermarks::Watermarks;
use crate::consensus::types::RaftVote;
use crate::state_machine::Sends;

/// A sync or an apply that takes this long is a stall.
pub(crate) const STALL: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct LogView {
    pub(crate) watermarks: Arc<Watermarks>,
    vote: Mutex<Option<RaftVote>>,
    /// The term of the vote at startup; 0 without one.
    born_in_term: u64,
    /// The last entry at startup, and its stamp.
    pub(crate) last_at_start: Option<LogId>,
    pub(crate) stamp_at_start: u64,
    last: Mutex<Option<LogId>>,
    /// Stamp of the last entry in the log.
    last_stamp: AtomicU64,
    /// The lowest offset that the state may still read.
    floor: AtomicU64,
    /// The segments that the state has released. It may lag by a second.
    released: Mutex<Spans>,
    sends: Mutex<Option<Sends>>,
    /// The last entry that counts as stored on this node.
    stored: watch::Sender<Option<LogIndex>>,
    /// Wakes its waiters after every apply.
    pub(crate) applied: Notify,
    /// Total duration of the applies that stalled.
    slow_applies: Mutex<Duration>,
    /// The term of the last vote whose sync stalled.
    pub(crate) stalled_vote: watch::Sender<u64>,
}

impl LogView {
    /// `last` and `last_stamp` describe the last entry at the time the log was opened.
    pub(crate) fn new(
        watermarks: Arc<Watermarks>,
        vote: Option<RaftVote>,
        last: Option<LogId>,
        last_stamp: u64,
    ) -> LogView {
        LogView {
            watermarks,
            born_in_term: vote.map_or(0, |vote| vote.leader_id().term),
            vote: Mutex::new(vote),
            last_at_start: last,
            stamp_at_start: last_stamp,
            last: Mutex::new(last),
            last_stamp: AtomicU64::new(last_stamp),
            floor: AtomicU64::new(0),
            released: Mutex::default(),
            sends: Mutex::default(),
            stored: watch::Sender::new(last.map(|last| last.index)),
            applied: Notify::new(),
            slow_applies: Mutex::default(),
            stalled_vote: watch::Sender::new(0),
        }
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        *self.last.lock()
    }

    pub(crate) fn vote(&self) -> Option<RaftVote> {
        *self.vote.lock()
    }

    /// The term at startup. If this node led this term or an earlier one, a previous process did:
    /// after a restart it must be elected again, in a later term.
    pub(crate) fn born_in_term(&self) -> u64 {
        self.born_in_term
    }

    pub(crate) fn set_vote(&self, vote: RaftVote) {
        *self.vote.lock() = Some(vote);
    }

    pub(crate) fn last_stamp(&self) -> u64 {
        self.last_stamp.load(Ordering::Acquire)
    }

    /// Entries up to `last` are in the log, the last one stamped `stamp`.
    pub(crate) fn appended(&self, last: LogId, stamp: u64) {
        self.watermarks.appended(last.index);
        *self.last.lock() = Some(last);
        self.last_stamp.store(stamp, Ordering::Release);
    }

    pub(crate) fn apply_took(&self, took: Duration) {
        if took >= STALL {
            *self.slow_applies.lock() += took;
        }
    }

    pub(crate) fn slow_applies(&self) -> Duration {
        *self.slow_applies.lock()
    }

    pub(crate) fn stored(&self) -> Option<LogIndex> {
        *self.stored.borrow()
    }

    pub(crate) fn set_stored(&self, last: LogIndex) {
        self.stored.send_modify(|stored| *stored = (*stored).max(Some(last)));
    }

    /// Records that the entries after `last` are being truncated.
    pub(crate) fn truncated(&self, last: Option<LogId>) {
        let index = last.map(|last| last.index);
        self.watermarks.truncated(index);
        *self.last.lock() = last;
    }

    /// Lowers the stored index to at most `last`.
    pub(crate) fn forget_stored(&self, last: Option<LogId>) {
        let index = last.map(|last| last.index);
        self.stored.send_modify(|stored| *stored = (*stored).min(index));
    }

    /// Records that the entries up to `upto` are being purged.
    pub(crate) fn purged(&self, upto: LogId) {
        self.watermarks.purged(upto.index);
        let mut last = self.last.lock();
        *last = (*last).max(Some(upto));
        self.set_stored(upto.index);
    }

    /// A snapshot as of `last` was installed; the log now ends at `log_last`.
    pub(crate) fn installed(&self, last: LogId, log_last: LogId, stamp: u64) {
        self.watermarks.installed(last, log_last);
        *self.last.lock() = Some(log_last);
        self.last_stamp.store(stamp, Ordering::Release);
        self.stored.send_replace(Some(log_last.index));
    }

    /// The offsets that the state never reads again: those below its floor, and the released ones.
    pub(crate) fn dead(&self) -> Spans {
        let floor = LogOffset(self.floor.load(Ordering::Acquire));
        std::iter::once(LogOffset(0)..floor).chain(self.released.lock().iter()).collect()
    }

    pub(crate) fn set_released(&self, released: Spans) {
        *self.released.lock() = released;
    }

    pub(crate) fn set_floor(&self, floor: LogOffset) {
        let before = self.floor.fetch_max(floor.0, Ordering::AcqRel);
        assert!(before <= floor.0, "the floor goes back from {before} to {floor}");
    }

    /// The state machine's value after the last apply.
    pub(crate) fn sends(&self) -> Option<Sends> {
        *self.sends.lock()
    }

    pub(crate) fn set_sends(&self, sends: Option<Sends>) {
        *self.sends.lock() = sends;
    }

    pub(crate) fn reset_stamp(&self, stamp: u64) {
        self.last_stamp.store(stamp, Ordering::Release);
    }

    /// Whether the node has Raft state: an entry or a vote.
    pub(crate) fn formed(&self) -> bool {
        self.watermarks.marks().last.is_some() || self.vote().is_some()
    }

    /// Resolves once the entry at `index` is stored here; never if the log has failed, which stops
    /// the node.
    pub(crate) async fn wait_stored(&self, index: LogIndex) {
        let mut stored = self.stored.subscribe();
        // The sender lives in `self`.
        let _ = stored.wait_for(|stored| *stored >= Some(index)).await;
    }
}
