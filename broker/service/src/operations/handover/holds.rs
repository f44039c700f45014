//! Describes the holds of this leader for operators.

use std::fmt;
use std::time::Duration;

use proto::BrokerName;

use super::{HandoverOps, hosts_of, placement_version};
use crate::monitoring::guards::Guard;
use crate::replica::SubscriptionKey;
use crate::replica::guards::Consumer;

/// A leader that has not reported for this long counts as silent.
const SILENT_AFTER: Duration = Duration::from_secs(3);

/// The messages of a topic that a consumer group has asked for, and does not get yet.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The earlier messages that they wait for.
    pub(crate) awaited: u64,
    /// The time in which none of those was finished.
    pub(crate) stalled_for: Duration,
    /// The broker groups that have not reported on the current placement.
    pub(crate) silent: Vec<BrokerName>,
}

impl Hold {
    pub(crate) fn silent_names(&self) -> String {
        Vec::from_iter(self.silent.iter().map(BrokerName::as_str)).join(", ")
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.silent.is_empty() {
            write!(f, "{} earlier messages in other queues are not consumed", self.awaited)
        } else {
            write!(f, "no response from {}, which may have earlier messages", self.silent_names())
        }
    }
}

impl HandoverOps {
    /// `None` if no message is held, or nothing is known yet.
    pub(crate) fn hold(&self, key: &SubscriptionKey) -> Option<Hold> {
        let SubscriptionKey { group, topic } = key;
        let watch = self.watches().get(key).filter(|_| self.may_hold())?.clone();
        let (mut silent, version) = self.view.read(|state| {
            let has_messages = state.held_queues(group, topic).iter().any(|held| held.messages > 0);
            has_messages.then(|| (hosts_of(state, topic), placement_version(state, topic)))
        })?;

        let stalled_for = watch.last_progress.elapsed();
        let has_reported = |host: &BrokerName| {
            let report = watch.evidence.reports.get(host);
            report.is_some_and(|report| {
                Some(report.version) >= version && report.time.elapsed() < SILENT_AFTER
            })
        };
        silent.retain(|host| stalled_for >= SILENT_AFTER && !has_reported(host));

        let awaited = watch.evidence.unfinished();
        (awaited > 0 || !silent.is_empty()).then_some(Hold { awaited, stalled_for, silent })
    }

    pub(crate) fn holds(&self) -> Vec<(SubscriptionKey, Hold)> {
        let keys = Vec::from_iter(self.watches().keys().cloned());
        keys.into_iter().filter_map(|key| self.hold(&key).map(|hold| (key, hold))).collect()
    }

    /// Reports a request that has found only held messages.
    pub(crate) fn report_hold(&self, consumer: Consumer<'_>) {
        let Some(topic) = consumer.topic else { return };
        let key = SubscriptionKey { group: consumer.group.clone(), topic: topic.clone() };

        if let Some(hold) = self.hold(&key) {
            self.replica.report_guard(Guard::Handovers, consumer, &hold);
        }
    }
}
