//! Finds the due redeliveries of a subscription, also behind many that are unavailable.
//!
//! Messages stay due while tiered storage fails, while they wait for another member of an ordered
//! rollout, or while they are suspects. Others must pass them. A search holds the state's lock, so it
//! passes only a window of them from the start of the list. It then reads one more window, where the
//! subscription's last search stopped. The searches thus sweep the whole list together.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Timestamp, Topic};

use crate::machine::{DueDelivery, DuePosition, State};
use crate::operations::clients::Names;
use crate::replica::SubscriptionKey;

/// Maximum unavailable messages in a window.
pub(super) const WINDOW: usize = 512;
/// For this long after its start, a sweep stays where it finds messages. Later it moves on with each
/// search, so that a steady flow in one place holds up no other.
const STAY_TIME: Duration = Duration::from_secs(1);
/// The pause after a sweep that has found nothing.
pub(super) const PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Readiness {
    Ready,
    /// It awaits a hand-over, which has its own limit on such messages.
    Deferred,
    /// It cannot be read, only another member wants it, or it belongs in another response.
    Unavailable,
}

/// One plan's search.
pub(super) struct Search<'a> {
    pub(super) state: &'a State,
    pub(super) group: &'a ConsumerGroup,
    pub(super) topic: &'a Topic,
    pub(super) now: Timestamp,
    pub(super) most: usize,
    pub(super) by_priority: bool,
    pub(super) readiness: &'a dyn Fn(&DueDelivery) -> Readiness,
}

pub(super) struct Found {
    pub(super) ready: Vec<DueDelivery>,
    /// The sweep has found nothing here, and the next search will read further.
    pub(super) is_sweeping: bool,
}

/// The result of reading a part of the list, whose positions are of type `P`.
struct Window<P> {
    ready: Vec<(P, DueDelivery)>,
    /// The first position that was not read; `None` at the end of the list.
    end: Option<P>,
}

/// The sweep of each subscription that has needed one. Only the leader has them.
#[derive(Debug, Default)]
pub(crate) struct Sweeps(Mutex<HashMap<SubscriptionKey, Sweep>>);

#[derive(Debug)]
struct Sweep {
    next: DuePosition,
    /// In the future during a pause.
    start: Timestamp,
    has_found: bool,
}

impl Sweeps {
    fn lock(&self) -> MutexGuard<'_, HashMap<SubscriptionKey, Sweep>> {
        self.0.lock()
    }

    pub(crate) fn retain(&self, names: &Names) {
        self.lock().retain(|key, _| names.has_both(&key.group, &key.topic));
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }
}

impl Sweep {
    fn starting_at(start: Timestamp) -> Self {
        Self { next: DuePosition::default(), start, has_found: false }
    }

    fn advance(&mut self, window: &Window<DuePosition>, now: Timestamp) {
        let first_ready = window.ready.first().map(|(position, _)| *position);
        self.has_found |= first_ready.is_some();

        // The plan may have no room for all that were found.
        let stay_at = first_ready.filter(|_| now < self.start.plus(STAY_TIME));
        match stay_at.or(window.end) {
            Some(next) => self.next = next,
            None if self.has_found => *self = Self::starting_at(now),
            None => *self = Self::starting_at(now.plus(PAUSE)),
        }
    }
}

impl Search<'_> {
    pub(super) fn run(&self, sweeps: &Sweeps) -> Found {
        let (mut ready, has_more) = self.read_start();
        if ready.len() == self.most || !has_more {
            return Found { ready, is_sweeping: false };
        }

        let key = SubscriptionKey { group: self.group.clone(), topic: self.topic.clone() };
        let mut sweeps = sweeps.lock();
        let sweep = sweeps.entry(key).or_insert_with(|| Sweep::starting_at(self.now));
        if self.now < sweep.start {
            return Found { ready, is_sweeping: false };
        }

        // Those that were found at the start must neither be returned twice, nor hold up the sweep.
        let later = self.state.due_in_served(self.group, self.topic, sweep.next, self.now);
        let window =
            self.read(later.filter(|(_, due)| !ready.contains(due)), self.most - ready.len());
        sweep.advance(&window, self.now);

        let is_sweeping = window.ready.is_empty() && window.end.is_some();
        ready.extend(window.ready.into_iter().map(|(_, due)| due));
        if self.by_priority {
            ready.sort_by_key(|due| Reverse(due.queue));
        }
        Found { ready, is_sweeping }
    }

    /// The ready messages of the first window, and whether the list goes on after it.
    fn read_start(&self) -> (Vec<DueDelivery>, bool) {
        let Self { state, group, topic, now, .. } = *self;
        let window = if self.by_priority {
            self.read(state.due_by_priority(group, topic, now).map(|due| ((), due)), self.most)
        } else {
            let due = state.due_in_served(group, topic, DuePosition::default(), now);
            self.read(due.map(|(_, due)| ((), due)), self.most)
        };

        (window.ready.into_iter().map(|((), due)| due).collect(), window.end.is_some())
    }

    fn read<P>(&self, list: impl Iterator<Item = (P, DueDelivery)>, most: usize) -> Window<P> {
        let mut ready = Vec::new();
        let mut unavailable = 0;
        for (position, due) in list {
            if ready.len() == most || unavailable == WINDOW {
                return Window { ready, end: Some(position) };
            }

            match (self.readiness)(&due) {
                Readiness::Ready => ready.push((position, due)),
                Readiness::Deferred => {}
                Readiness::Unavailable => unavailable += 1,
            }
        }
        Window { ready, end: None }
    }
}
