//! The leader's task that asks all leaders of a topic what the waiting consumer groups have finished.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use proto::BrokerName;
use proto::ErrorChain;
use tracing::{debug, info};

use super::gate::{Evidence, Report, Watch};
use super::{CALL_TIMEOUT, HandoverOps, hosts_of, query};
use crate::machine::{Command, FinishHandover};
use crate::replica::SubscriptionKey;

const INTERVAL: Duration = Duration::from_millis(100);
/// The interval grows with the number of consumer groups that wait.
const PAUSE_PER_WATCH: Duration = Duration::from_micros(500);
/// A consumer group is watched this long after its last request, which outlasts any long poll.
const WATCH_TIMEOUT: Duration = Duration::from_secs(90);

/// One watch during a round.
struct Inquiry {
    key: SubscriptionKey,
    watch: Watch,
    hosts: Vec<BrokerName>,
}

pub async fn run(ops: Arc<HandoverOps>) {
    loop {
        let mut inquiries = ops.due_inquiries();
        ops.gather_reports(&mut inquiries).await;
        let pause = INTERVAL + PAUSE_PER_WATCH.mul_f64(inquiries.len() as f64);
        join_all(inquiries.into_iter().map(|inquiry| ops.conclude(inquiry)).collect::<Vec<_>>())
            .await;
        tokio::time::sleep(pause).await;
    }
}

impl HandoverOps {
    /// Also ends the watches that are no longer needed.
    fn due_inquiries(&self) -> Vec<Inquiry> {
        let now = Instant::now();
        let mut inquiries = Vec::new();
        // The state is locked first, as in a receive.
        self.view.read(|state| {
            let mut watches = self.watches();
            watches.retain(|key, watch| {
                let mark = state.handover_mark(&key.group, &key.topic);
                let history = state.catalog.placement_history(&key.topic);
                if !watch.is_for(mark) {
                    // Its requests must begin a new watch.
                    self.replica.waiting.wake_next(key);
                    self.replica.readers.wake_topic(&key.topic);
                    return false;
                }
                watch.mark = mark;
                history.is_some_and(|history| history.has_arrivals(mark.finished))
                    && now < watch.last_request + WATCH_TIMEOUT
            });
            let waiting = i64::try_from(watches.len()).unwrap_or(i64::MAX);
            self.replica.metrics.placement.waiting_groups.set(waiting);
            for (key, watch) in watches.iter().filter(|(_, watch)| watch.begins <= now) {
                let hosts = hosts_of(state, &key.topic);
                inquiries.push(Inquiry { key: key.clone(), watch: watch.clone(), hosts });
            }
        });
        inquiries
    }

    async fn gather_reports(&self, inquiries: &mut [Inquiry]) {
        let mut by_host = BTreeMap::<BrokerName, Vec<usize>>::new();
        for (at, inquiry) in inquiries.iter().enumerate() {
            inquiry.hosts.iter().for_each(|host| by_host.entry(host.clone()).or_default().push(at));
        }
        let calls = by_host.iter().map(|(host, positions)| {
            let keys = positions.iter().map(|at| &inquiries[*at].key);
            let queries: Vec<_> = keys.map(|key| query(&key.topic, Some(&key.group))).collect();
            async move { self.progress_at(host, &queries).await }
        });
        let answers = join_all(calls.collect::<Vec<_>>()).await;
        for ((host, positions), answers) in by_host.into_iter().zip(answers) {
            for (at, progress) in positions.into_iter().zip(answers) {
                let Some(progress) = progress else { continue };
                // A broker group without the topic has no message of any placement.
                let version = progress.placement_version.unwrap_or(u64::MAX);
                let report = Report { version, backlogs: progress.backlogs, time: Instant::now() };
                Arc::make_mut(&mut inquiries[at].watch.evidence)
                    .reports
                    .insert(host.clone(), report);
            }
        }
    }

    /// Publishes the reports, and commits the hand-overs that they show to be complete.
    async fn conclude(&self, Inquiry { key, mut watch, hosts }: Inquiry) {
        let evidence = Arc::make_mut(&mut watch.evidence);
        evidence.reports.retain(|host, _| hosts.contains(host));
        let versions =
            hosts.iter().map(|host| evidence.reports.get(host).map_or(0, |report| report.version));
        evidence.version = versions.min().unwrap_or(0);
        let version = finished_version(evidence);
        if let Some(current) =
            self.watches().get_mut(&key).filter(|current| current.is_for(watch.mark))
        {
            if current.evidence.unfinished() != watch.evidence.unfinished() {
                current.last_progress = Instant::now();
            }
            current.evidence = watch.evidence;
        }
        self.replica.waiting.wake_next(&key);
        if version <= watch.mark.finished {
            return;
        }
        let SubscriptionKey { group, topic } = key;
        let reset = watch.mark.reset;
        let finish = FinishHandover { group: group.clone(), topic: topic.clone(), version, reset };
        let deadline = Instant::now() + CALL_TIMEOUT;
        match self.replica.administer(&Command::FinishHandover(finish), deadline).await {
            Ok(()) => info!(%group, %topic, version, "hand-over finished"),
            Err(error) => {
                debug!(%group, %topic, error = %ErrorChain(&error), "failed to finish a hand-over; will retry");
            }
        }
    }
}

/// The messages of all placements below this version are finished.
fn finished_version(evidence: &Evidence) -> u64 {
    let backlogs = evidence.reports.values().flat_map(|report| &report.backlogs);
    let version =
        backlogs.map(|backlog| backlog.placement_version).fold(evidence.version, u64::min);
    // Not even this broker group has the topic any more.
    if version == u64::MAX { 0 } else { version }
}
