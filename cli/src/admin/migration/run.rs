//! The poll loop that takes all chosen topics to the goal.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Result;
use proto::admin::topic_move::Stage;

use super::{
    raftmq::NewCluster,
    report::Status,
    rocketmq::{client::Client, cluster::OldCluster},
    stages::{self, Goal, Plan, Progress, Step},
    topic::{Access, Topic},
};
use crate::{
    admin::{session::Session, topics::write_permission::listed},
    failure::Failure,
    output::Report,
};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval after a change, in which it usually reaches the NameServers.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Steps that need no wait continue for this long after `--wait`.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Whether every topic of RocketMQ is finished.
pub(super) fn is_complete(old: &OldCluster<'_>, new: &NewCluster<'_>) -> bool {
    let is_finished = |name: &String| {
        let topic = Topic::new(name, old, new, &[]);
        topic.record.stage() == Stage::Finished && topic.has_access(Access::Closed)
    };
    old.unavailable.is_empty()
        && !old.brokers.is_empty()
        && old.user_topics().union(&new.moved_topics()).all(is_finished)
}

pub(super) struct Run<'a> {
    pub(super) session: &'a Session,
    pub(super) client: &'a Client,
    pub(super) skipped: &'a [String],
    pub(super) plan: Plan,
    /// The topics that are neither done nor refused.
    pub(super) moving: BTreeMap<String, Progress>,
    pub(super) status: Status,
}

impl Run<'_> {
    pub(super) async fn until(mut self, deadline: Instant) -> Report {
        let mut next_progress = Instant::now();
        while !self.moving.is_empty() {
            let has_advanced = self.poll().await.unwrap_or_else(|error| {
                for (name, topic) in &mut self.status.topics {
                    if let Some(progress) = self.moving.get_mut(name) {
                        progress.restart_wait();
                        topic.waits = vec![format!("{error:#}")];
                    }
                }
                false
            });
            let now = Instant::now();
            if has_advanced && now < deadline + STEP_TIMEOUT {
                tokio::time::sleep(STEP_INTERVAL).await;
            } else if now >= deadline || self.moving.is_empty() {
                break;
            } else {
                if now >= next_progress {
                    self.status.print_progress();
                    next_progress = now + PROGRESS_INTERVAL;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        let report = self.status.report();
        if !self.moving.is_empty() {
            return report.failing("--wait is over; repeat the command to continue");
        }
        self.status.topics.retain(|_, topic| !topic.waits.is_empty());
        match Vec::from_iter(self.status.topics.into_keys()) {
            refused if refused.is_empty() => report,
            refused => report.failing(format!("refused for {}", listed(&refused))),
        }
    }

    /// Reads both clusters, and makes one step for each topic. Returns whether one advanced.
    async fn poll(&mut self) -> Result<bool> {
        let (old, new) =
            (OldCluster::read(self.client).await?, NewCluster::read(self.session).await?);
        self.status.is_complete = self.plan.goal == Goal::Finish && is_complete(&old, &new);
        self.plan.scans.begin_poll();
        let mut has_advanced = false;
        for (name, status) in &mut self.status.topics {
            let Some(progress) = self.moving.get_mut(name) else { continue };
            let topic = Topic::new(name, &old, &new, self.skipped);
            status.ordered = topic.record.ordered;
            let step = Box::pin(stages::step(topic, &mut self.plan, progress)).await;
            has_advanced |= matches!(step, Ok(Step::Advanced));
            let (has_ended, waits) = match step {
                Ok(Step::Done) => (true, Vec::new()),
                Ok(Step::Advanced) => (false, Vec::new()),
                Ok(Step::Waiting(waits)) => (false, waits),
                Err(error) => (
                    matches!(error.downcast_ref(), Some(Failure::Rejected(_))),
                    vec![format!("{error:#}")],
                ),
            };
            (status.stage, status.waits) = (progress.stage, waits);
            if has_ended {
                self.moving.remove(name);
            }
        }
        Ok(has_advanced)
    }
}
