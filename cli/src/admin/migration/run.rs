//! The poll loop that takes all chosen topics to the goal.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Result;

use super::{
    hold,
    plan::{Goal, Plan, Progress},
    raftmq::{NewCluster, recording},
    report::Status,
    rocketmq::{
        client::Client,
        cluster::{KnownBrokers, OldCluster},
    },
    stages::{self, Step},
    status::all_finished,
    topic::Topic,
};
use crate::{
    admin::{session::Session, topics::write_permission::listed},
    failure::Failure,
    output::Report,
};

pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval after a change, in which it usually reaches the NameServers.
const STEP_INTERVAL: Duration = Duration::from_millis(100);
/// Steps that need no wait continue for this long after `--wait`.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
const RENEWALS_PER_TIMEOUT: u32 = 4;

pub(super) struct Run<'a> {
    pub(super) session: &'a Session,
    pub(super) client: &'a Client,
    pub(super) skipped: &'a [String],
    pub(super) brokers: KnownBrokers,
    pub(super) next_renewal: Instant,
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

    /// Renews the holds of this command's topics when that is due, even while RocketMQ is down.
    async fn renew_holds(&mut self) -> Result<()> {
        let now = Instant::now();
        let timeout = self.plan.hold_timeout_seconds;
        if now < self.next_renewal {
            return Ok(());
        }
        let new = NewCluster::read(self.session).await?;
        for name in self.moving.keys() {
            let mut record = new.record(name);
            if hold::renew(&mut record, timeout) {
                new.update(recording(name, record)).await?;
            }
        }
        self.next_renewal = now + Duration::from_secs(timeout.into()) / RENEWALS_PER_TIMEOUT;
        Ok(())
    }

    /// Reads both clusters, and makes one step for each topic. Returns whether one advanced.
    async fn poll(&mut self) -> Result<bool> {
        self.renew_holds().await?;
        let old = OldCluster::read(self.client, &mut self.brokers).await?;
        let new = NewCluster::read(self.session).await?;
        self.status.is_complete = self.plan.goal == Goal::Finish && all_finished(&old, &new);
        self.plan.cache.scans.begin_poll();
        let mut has_advanced = false;
        for name in &Vec::from_iter(self.moving.keys().cloned()) {
            self.renew_holds().await?;
            let Some((progress, status)) =
                self.moving.get_mut(name).zip(self.status.topics.get_mut(name))
            else {
                continue;
            };
            let topic = Topic::new(name, &old, &new, self.skipped);
            status.record.clone_from(&topic.record);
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
            status.record.set_stage(progress.stage);
            status.waits = waits;
            if has_ended {
                self.moving.remove(name);
            }
        }
        Ok(has_advanced)
    }
}
