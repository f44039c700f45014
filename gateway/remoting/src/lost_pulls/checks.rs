//! The checks for lost pulls on one connection, by consumer group.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Topic};

/// Maximum consumer groups that are checked on one connection.
const MAX_GROUPS: usize = 1024;
/// A check is repeated only after this time, or after a crash.
const REPEAT_AFTER: Duration = Duration::from_secs(30);
/// One notification makes a client rebalance all its consumer groups, so their checks share it.
pub(super) const NOTIFICATION_INTERVAL: Duration = Duration::from_millis(100);
/// After each topic that a rebalance changes, a client sends a heartbeat to every replica, and waits
/// 3 s for one that is silent. A gap this long after an omission means that it has done so.
const STALL: Duration = Duration::from_millis(2500);
/// A client that stalls is no longer omitted if dropping and taking all its topics would take longer
/// than this. It is above the timeout of a pull, because one gap can span several stalls.
const MAX_STALLED_TIME: Duration = Duration::from_secs(45);
/// A topic and the retry topic, for a client whose heartbeat has not arrived.
const MIN_TOPICS: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct Checks(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    groups: HashMap<ConsumerGroup, Check>,
    /// The consumer groups of which the leader knew no member, so that it refuses their pulls.
    unregistered: HashSet<ConsumerGroup>,
    /// The topics whose queues a consumer has taken anew during its current check.
    retaken: HashMap<ConsumerGroup, HashSet<Topic>>,
    last_notification: Option<Instant>,
    last_omission: Option<Instant>,
    /// No member list was requested since the last omission.
    awaits_request: bool,
    /// When the client was last found to rebalance too slowly.
    found_slow: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    Running,
    /// It runs, and the client must not find itself in the member list. Counts those lists.
    Omitting(u32),
    Ended(Instant),
    /// It has no valid result, so it is repeated at the next occasion.
    Interrupted,
    /// The client is no push consumer, so a rebalance cannot help it.
    Unsupported,
}

impl Checks {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Whether a check is due. If so, it counts as running.
    pub(super) fn begin(&self, group: &ConsumerGroup, last_crash: Option<Instant>) -> bool {
        let state = &mut *self.lock();
        let is_due = match state.groups.get(group) {
            None => state.groups.len() < MAX_GROUPS,
            Some(Check::Ended(at)) => Some(*at) < last_crash || at.elapsed() >= REPEAT_AFTER,
            Some(Check::Interrupted) => true,
            Some(Check::Running | Check::Omitting(_) | Check::Unsupported) => false,
        };

        if is_due {
            state.groups.insert(group.clone(), Check::Running);
            state.retaken.remove(group);
            state.awaits_request = false;
        }
        is_due
    }

    pub(super) fn note_retaken(&self, group: &ConsumerGroup, topic: &Topic) {
        let state = &mut *self.lock();
        if matches!(state.groups.get(group), Some(Check::Running | Check::Omitting(_))) {
            state.retaken.entry(group.clone()).or_default().insert(topic.clone());
        }
    }

    pub(super) fn forget_retaken(&self, group: &ConsumerGroup) {
        self.lock().retaken.remove(group);
    }

    pub(super) fn retaken(&self, group: &ConsumerGroup) -> HashSet<Topic> {
        self.lock().retaken.get(group).cloned().unwrap_or_default()
    }

    /// Notes that the leader knows no member of the consumer group. The first time, a check is due
    /// again.
    pub(super) fn note_unregistered(&self, group: &ConsumerGroup) {
        let state = &mut *self.lock();
        if state.unregistered.len() < MAX_GROUPS
            && state.unregistered.insert(group.clone())
            && let Some(check @ Check::Ended(_)) = state.groups.get_mut(group)
        {
            *check = Check::Interrupted;
        }
    }

    pub(super) fn is_unregistered(&self, group: &ConsumerGroup) -> bool {
        self.lock().unregistered.contains(group)
    }

    pub(super) fn set(&self, group: &ConsumerGroup, check: Check) {
        self.lock().groups.insert(group.clone(), check);
    }

    /// Whether a member list must omit the client. If so, it counts as sent. `topics` counts the
    /// subscriptions of all its consumer groups.
    pub(crate) fn admit_omission(&self, group: &ConsumerGroup, topics: u32) -> bool {
        let state = &mut *self.lock();
        let follows_omission = std::mem::take(&mut state.awaits_request);
        let gap = state.last_omission.filter(|_| follows_omission).map(|at| at.elapsed());
        let Some(Check::Omitting(lists)) = state.groups.get_mut(group) else { return false };

        let stall = gap.filter(|gap| *gap >= STALL).unwrap_or_default();
        let expected_stalls = 2 * topics.max(MIN_TOPICS);
        if stall * expected_stalls > MAX_STALLED_TIME {
            state.found_slow = Some(Instant::now());
            for check in state.groups.values_mut() {
                if matches!(check, Check::Omitting(_)) {
                    *check = Check::Running;
                }
            }
            return false;
        }

        *lists = lists.saturating_add(1);
        state.last_omission = Some(Instant::now());
        state.awaits_request = true;
        true
    }

    /// Whether any member list on this connection has omitted the client.
    pub(crate) fn was_omitted(&self) -> bool {
        self.lock().last_omission.is_some()
    }

    /// Whether a forced rebalance would take longer than the timeout of the client's lost pulls.
    pub(super) fn is_slow(&self) -> bool {
        self.lock().found_slow.is_some_and(|at| at.elapsed() < REPEAT_AFTER)
    }

    /// The lists that have omitted the client so far; `None` unless it is omitted now.
    pub(super) fn omissions(&self, group: &ConsumerGroup) -> Option<u32> {
        match self.lock().groups.get(group) {
            Some(Check::Omitting(lists)) => Some(*lists),
            _ => None,
        }
    }

    /// Whether a notification is due. If so, it counts as sent.
    pub(super) fn admit_notification(&self) -> bool {
        let last = &mut self.lock().last_notification;
        let is_due = last.is_none_or(|at| at.elapsed() >= NOTIFICATION_INTERVAL);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a client with so many topics is omitted again after it has stalled for 3 s.
    fn is_omitted_after_a_stall(topics: u32) -> bool {
        let checks = Checks::default();
        let group = "g".parse().unwrap();
        checks.set(&group, Check::Omitting(0));
        assert!(checks.admit_omission(&group, topics));

        checks.lock().last_omission = Instant::now().checked_sub(Duration::from_secs(3));
        let is_omitted = checks.admit_omission(&group, topics);
        assert_eq!(checks.is_slow(), !is_omitted);
        assert_eq!(checks.omissions(&group).is_some(), is_omitted);
        is_omitted
    }

    #[test]
    fn a_client_that_stalls_is_omitted_only_if_it_has_few_topics() {
        assert!(is_omitted_after_a_stall(2));
        assert!(!is_omitted_after_a_stall(8));
    }
}
