//! Read-only queries on pending delayed messages.

use std::ops::ControlFlow;

use commitlog::position::LogOffset;
use proto::{QueueId, Timestamp, Topic};

use crate::{machine::base::TimerId, machine::state::State, machine::timers, store};

/// A pending delayed message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingTimer {
    pub timer: TimerId,
    /// The destination queue.
    pub queue: QueueId,
    /// Position of the `v2.Message` in the log.
    pub position: LogOffset,
    pub len: u32,
    /// When it was stored, in log time.
    pub sent: Timestamp,
}

/// A page of a topic's delayed messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TimerPage {
    /// In firing order.
    pub timers: Vec<PendingTimer>,
    /// The start of the next page; `None` on the last page.
    pub next: Option<TimerId>,
}

impl State {
    /// When the first delayed message is due.
    #[must_use]
    pub fn next_timer(&self) -> Option<Timestamp> {
        self.timers.next_due()
    }

    /// Number of pending delayed messages.
    #[must_use]
    pub fn timers_pending(&self) -> u64 {
        self.timers.total()
    }

    /// Number of pending delayed messages of a topic.
    #[must_use]
    pub fn timers_pending_of(&self, topic: &Topic) -> u64 {
        self.catalog.topics.id(topic).map_or(0, |topic| self.timers.pending(topic))
    }

    /// Up to `most` delayed messages of a topic, starting at `from`. Scans at most `scanned`
    /// timers across all topics, so a page may be short or empty without being the last.
    ///
    /// # Errors
    /// The store failed.
    pub fn timer_page(
        &self,
        topic: &Topic,
        from: TimerId,
        most: usize,
        scanned: usize,
    ) -> Result<TimerPage, store::Error> {
        self.scan_timers(topic, from, Timestamp(u64::MAX), most, scanned, None)
    }

    /// Like [`State::timer_page`], for the messages with a key hash that are due up to a time.
    pub fn timers_with_key(
        &self,
        topic: &Topic,
        hash: u64,
        from: TimerId,
        until: Timestamp,
        scanned: usize,
    ) -> Result<TimerPage, store::Error> {
        self.scan_timers(topic, from, until, scanned, scanned, Some(hash))
    }

    /// Looks for the timers of deleted topics among the next `scanned`. Returns where the scan
    /// continues.
    pub fn find_orphaned_timers(
        &self,
        from: TimerId,
        scanned: usize,
        found: &mut Vec<TimerId>,
    ) -> Result<Option<TimerId>, store::Error> {
        let mut left = scanned;
        let mut next = None;

        timers::keys::timer::scan(&*self.core.kv, from, |id, timer| {
            if left == 0 {
                next = Some(id);
                return ControlFlow::Break(());
            }
            left -= 1;
            if self.catalog.topics.find_id(timer.topic).is_none() {
                found.push(id);
            }
            ControlFlow::Continue(())
        })?;
        Ok(next)
    }

    fn scan_timers(
        &self,
        topic: &Topic,
        from: TimerId,
        until: Timestamp,
        most: usize,
        scanned: usize,
        hash: Option<u64>,
    ) -> Result<TimerPage, store::Error> {
        let Some(wanted) = self.catalog.topics.id(topic) else {
            return Ok(TimerPage::default());
        };
        let mut page = TimerPage::default();
        let mut left = scanned;
        timers::keys::timer::scan(&*self.core.kv, from, |id, timer| {
            if id.due > until {
                return ControlFlow::Break(());
            }
            if left == 0 || page.timers.len() == most {
                page.next = Some(id);
                return ControlFlow::Break(());
            }
            left -= 1;
            if timer.topic == wanted && hash.is_none_or(|hash| timer.key_hashes.contains(&hash)) {
                let timers::keys::timer::Timer { queue, position, len, sent, .. } = timer;
                page.timers.push(PendingTimer { timer: id, queue, position, len, sent });
            }
            ControlFlow::Continue(())
        })?;
        Ok(page)
    }
}
