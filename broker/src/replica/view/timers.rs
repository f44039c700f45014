//! Read access to pending delayed messages, and the alarm that wakes the leader's timer task.

use proto::{Timestamp, Topic};

use super::log::View;
use crate::machine::{TimerId, TimerPage};
use crate::replica::error::{Error, store};
use crate::replica::signals::alarm::Alarm;

impl View {
    /// Fires when a delayed message is stored that is due before the timer task would wake.
    pub fn timer_alarm(&self) -> &Alarm {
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
        let state = self.state.read();
        let page = state.timer_page(topic, from, most, looked_at).map_err(|error| store(&error))?;
        Ok((state.timers_pending_of(topic), page))
    }
}
