//! Broker groups that recently failed to respond although the directory lists a leader.
//!
//! A dead group stays in the directory for seconds. Meanwhile, requests that may go to any group
//! avoid it.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use proto::BrokerName;

/// How long a group is skipped before one request probes it again.
const SKIP_DURATION: Duration = Duration::from_secs(3);

/// The suspected groups; at most one entry per broker group.
#[derive(Debug, Default)]
pub(crate) struct Suspects {
    /// Avoids the lock while no group is suspected, which is nearly always.
    any: AtomicBool,
    groups: Mutex<HashMap<BrokerName, Suspicion>>,
}

#[derive(Debug)]
struct Suspicion {
    until: Instant,
    /// The term at the time of the failure: a new leader is not suspected.
    term: u64,
}

impl Suspects {
    /// Records that the group's leader of this term did not respond.
    pub(crate) fn add(&self, group: &BrokerName, term: u64, now: Instant) {
        let suspicion = Suspicion { until: now + SKIP_DURATION, term };
        self.groups.lock().insert(group.clone(), suspicion);
        self.any.store(true, Ordering::Release);
    }

    /// Records that the group responded.
    pub(crate) fn clear(&self, group: &BrokerName) {
        if self.any.load(Ordering::Acquire) {
            let mut groups = self.groups.lock();
            groups.remove(group);
            self.any.store(!groups.is_empty(), Ordering::Release);
        }
    }

    /// Whether a request should skip the group, given its current term. Once it has been skipped
    /// long enough, one request that has it as its home group may probe it.
    pub(crate) fn should_skip(
        &self,
        group: &BrokerName,
        term: u64,
        is_home: bool,
        now: Instant,
    ) -> bool {
        if !self.any.load(Ordering::Acquire) {
            return false;
        }
        let mut groups = self.groups.lock();
        let Some(suspicion) = groups.get_mut(group).filter(|suspicion| suspicion.term == term)
        else {
            return false;
        };
        let tries = is_home && now >= suspicion.until;
        if tries {
            suspicion.until = now + SKIP_DURATION;
        }
        !tries
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_passed_over_until_one_request_finds_it_answering() {
        let suspects = Suspects::default();
        let now = Instant::now();
        let names = ["broker-a", "broker-b"].map(|name| name.parse().expect("valid"));
        let [a, b]: &[BrokerName; 2] = &names;
        assert!(!suspects.should_skip(a, 7, true, now));
        suspects.add(a, 7, now);
        assert!(suspects.should_skip(a, 7, true, now) && !suspects.should_skip(b, 7, true, now));
        let later = now + SKIP_DURATION;
        assert!(suspects.should_skip(a, 7, false, later), "it is not its turn");
        assert!(!suspects.should_skip(a, 7, true, later), "this one tries it");
        assert!(suspects.should_skip(a, 7, true, later), "and nobody else meanwhile");
        suspects.clear(a);
        assert!(!suspects.should_skip(a, 7, true, later));
    }

    #[test]
    fn a_new_leader_is_not_suspected() {
        let suspects = Suspects::default();
        let now = Instant::now();
        let a: BrokerName = "broker-a".parse().expect("valid");
        suspects.add(&a, 7, now);
        assert!(!suspects.should_skip(&a, 8, true, now));
    }
}
