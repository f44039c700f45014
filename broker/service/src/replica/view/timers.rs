//! Read access to pending delayed messages, and the alarm that wakes the leader's timer task.

use proto::{Timestamp, Topic};

use super::log::View;
use super::pages::PAGE;
use crate::machine::{TimerId, TimerPage};
use crate::replica::error::{Error, store};
use crate::replica::signals::alarm::Alarm;

impl View {
    /// Fires when a delayed message is stored that is due before the timer task would wake.
    pub(crate) fn timer_alarm(&self) -> &Alarm {
        &self.signals.timers
    }

    /// When the next delayed message is due.
    pub fn next_timer(&self) -> Option<Timestamp> {
        self.state.read().next_timer()
    }

    /// Number of pending delayed messages.
    pub fn timers_pending(&self) -> u64 {
        self.state.read().timers_pending()
    }

    /// Number of pending delayed messages of a topic.
    pub fn timers_pending_of(&self, topic: &Topic) -> u64 {
        self.state.read().timers_pending_of(topic)
    }

    /// The number of a topic's pending delayed messages, and one page of them. Scans at most
    /// `looked_at` timers.
    pub(crate) fn list_timers(
        &self,
        topic: &Topic,
        from: TimerId,
        most: usize,
        looked_at: usize,
    ) -> Result<(u64, TimerPage), Error> {
        let mut listed = TimerPage { timers: Vec::new(), next: Some(from) };
        let mut left = looked_at;
        while let Some(from) = listed.next.filter(|_| left > 0 && listed.timers.len() < most) {
            let room = most - listed.timers.len();
            let page = self.state.read().timer_page(topic, from, room, left.min(PAGE));
            let page = page.map_err(|error| store(&error))?;

            left = left.saturating_sub(PAGE);
            listed.timers.extend(page.timers);
            listed.next = page.next;
        }
        Ok((self.timers_pending_of(topic), listed))
    }

    /// Number of timers whose topic was deleted.
    pub(crate) fn orphaned_timers(&self) -> u64 {
        let counts = self.list(
            |state| state.timers.pending_by_topic(),
            |state, id, count| state.catalog.topics.find_id(*id).is_none().then_some(*count),
        );
        counts.into_iter().sum()
    }

    /// Looks for those among the next `scanned` timers. Returns them, and where the scan continues.
    pub(crate) fn find_orphaned_timers(
        &self,
        from: TimerId,
        scanned: usize,
    ) -> Result<(Vec<TimerId>, Option<TimerId>), Error> {
        let mut found = Vec::new();
        let mut next = Some(from);
        for _ in 0..scanned / PAGE {
            let Some(from) = next else { break };
            let page = self.state.read().find_orphaned_timers(from, PAGE, &mut found);
            next = page.map_err(|error| store(&error))?;
        }
        Ok((found, next))
    }
}
