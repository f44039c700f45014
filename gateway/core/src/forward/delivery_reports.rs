//! Delivery reports: the outcomes of receive responses, queued for their leaders.
//!
//! A leader considers messages delivered once it has written them. Only the access point can see
//! whether the client got them, so it gives each call an id and reports how the response ended; the
//! leader releases the messages that did not arrive. A new session sends the latest reports again,
//! because the previous one may have broken with some in flight.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::{Mutex, MutexGuard};
use proto::{BrokerName, hop::CallId, session};
use tokio::sync::watch;

/// Reports kept per broker group. If a session misses evicted ones, the leader treats them as late,
/// and releases the messages that are not confirmed in time.
const REPORTS_MAX: usize = 16_384;

/// The delivery reports for all broker groups. No clock, no network.
#[derive(Debug)]
pub(crate) struct DeliveryReports {
    access_point: u64,
    calls: AtomicU64,
    log: Mutex<BTreeMap<BrokerName, ReportLog>>,
    changes: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct ReportLog {
    latest: VecDeque<session::Answer>,
    /// The absolute position of the first report in `latest`.
    first: u64,
}

impl DeliveryReports {
    pub(crate) fn new(access_point: u64) -> Self {
        let calls = AtomicU64::new(0);
        let changes = watch::Sender::new(0);
        Self { access_point, calls, log: Mutex::default(), changes }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<BrokerName, ReportLog>> {
        self.log.lock()
    }

    /// Allocates the id of a new call.
    pub(crate) fn next_call_id(&self) -> CallId {
        let number = self.calls.fetch_add(1, Ordering::Relaxed);
        CallId { access_point: self.access_point, number }
    }

    /// Queues the report of a finished call.
    pub(crate) fn push(&self, group: &BrokerName, report: session::Answer) {
        {
            let mut all = self.lock();
            if !all.contains_key(group) {
                all.insert(group.clone(), ReportLog::default());
            }
            let log = all.get_mut(group).expect("it is there");
            log.latest.push_back(report);
            if log.latest.len() > REPORTS_MAX {
                log.latest.pop_front();
                log.first += 1;
            }
        }
        self.changes.send_modify(|count| *count += 1);
    }

    /// Notifies the sessions of new reports.
    pub(crate) fn changed(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Up to `limit` of a group's reports from position `cursor` on, and the next position.
    pub(crate) fn since(
        &self,
        group: &BrokerName,
        cursor: u64,
        limit: usize,
    ) -> (Vec<session::Answer>, u64) {
        let all = self.lock();
        let Some(log) = all.get(group) else { return (Vec::new(), cursor) };
        let from = cursor.max(log.first);
        let skip = usize::try_from(from - log.first).unwrap_or(usize::MAX);
        let reports: Vec<_> = log.latest.iter().skip(skip).take(limit).copied().collect();
        let cursor = from + reports.len() as u64;
        (reports, cursor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group() -> BrokerName {
        "broker-a".parse().expect("valid")
    }

    fn report(call: u64) -> session::Answer {
        session::Answer { call, passed: 1, read: true, delivery_id: None }
    }

    fn calls(reports: &[session::Answer]) -> Vec<u64> {
        reports.iter().map(|report| report.call).collect()
    }

    #[test]
    fn each_call_has_a_name_of_its_own() {
        let reports = DeliveryReports::new(7);
        let first = reports.next_call_id();
        let second = reports.next_call_id();
        assert_eq!((first.access_point, second.access_point), (7, 7));
        assert_ne!(first, second);
    }

    #[test]
    fn a_session_is_told_each_answer_once_and_the_next_one_all_of_them() {
        let reports = DeliveryReports::new(7);
        assert_eq!(reports.since(&group(), 0, 9), (vec![], 0));
        (0..3).for_each(|call| reports.push(&group(), report(call)));
        reports.push(&"broker-b".parse().expect("valid"), report(9));
        let (first, cursor) = reports.since(&group(), 0, 2);
        assert_eq!((calls(&first), cursor), (vec![0, 1], 2));
        let (second, cursor) = reports.since(&group(), cursor, 2);
        assert_eq!((calls(&second), cursor), (vec![2], 3));
        assert_eq!(reports.since(&group(), cursor, 2), (vec![], 3));
        assert_eq!(calls(&reports.since(&group(), 0, 9).0), [0, 1, 2]);
    }

    #[test]
    fn only_the_latest_are_remembered() {
        let reports = DeliveryReports::new(7);
        (0..REPORTS_MAX as u64 + 2).for_each(|call| reports.push(&group(), report(call)));
        let (all, cursor) = reports.since(&group(), 0, usize::MAX);
        assert_eq!((all.len(), all[0].call, cursor), (REPORTS_MAX, 2, REPORTS_MAX as u64 + 2));
        assert_eq!(reports.since(&group(), cursor, 9).0, []);
    }
}
