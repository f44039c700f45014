//! The leader's task that notes when each consumer group last had a member, and deletes those that
//! `limits.idle_group_pattern` names once they have been idle for `limits.idle_group_time`.
//!
//! The leader sees members come and go, and keeps that in memory. It records the times now and then,
//! so that they outlast its term.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use proto::{ConsumerGroup, ErrorChain, Timestamp};
use tracing::{debug, warn};

use super::RetentionOps;
use super::expire::PROPOSAL_TIMEOUT;
use crate::machine::base::level::GROUP_ACTIVITY;
use crate::machine::{Command, DeleteGroup, MAX_LISTED_GROUPS, RecordActivity};
use crate::replica::Error;
use crate::settings::deletion::{DeletionLimit, checksum};
use crate::settings::group_pattern::GroupPattern;

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval between records. A recorded time is too early by at most two of these.
const RECORD_INTERVAL: Duration = Duration::from_mins(10);
/// After an outage, clients need this long to return. A new leader deletes no consumer group before.
const RETURN_TIME: Duration = Duration::from_mins(5);
/// Consumer groups deleted in one round, so that records do not wait for thousands.
const MAX_DELETIONS_PER_ROUND: usize = 256;

/// When this leader last saw a member of each consumer group.
#[derive(Debug, Default)]
pub(super) struct Sightings(Mutex<HashMap<ConsumerGroup, Timestamp>>);

impl RetentionOps {
    /// When a consumer group last had a member, if that is known.
    pub(super) fn last_active(&self, group: &ConsumerGroup) -> Option<Timestamp> {
        let seen = self.sightings.0.lock().get(group).copied();
        seen.max(self.view.read(|state| state.last_active(group)))
    }
}

struct Task {
    ops: Arc<RetentionOps>,
    leading_since: Instant,
    recorded_at: Instant,
    /// Since when this leader has watched each consumer group of the pattern that has no member.
    idle_since: HashMap<ConsumerGroup, Instant>,
    /// The consumer groups of the pattern that have had a member under this leader.
    was_active: HashSet<ConsumerGroup>,
}

/// Runs until dropped.
pub async fn run(ops: Arc<RetentionOps>) {
    let now = Instant::now();
    let mut task = Task {
        ops,
        leading_since: now,
        recorded_at: now,
        idle_since: HashMap::new(),
        was_active: HashSet::new(),
    };
    loop {
        tokio::time::sleep(INTERVAL).await;
        if let Err(error) = task.round().await {
            debug!(error = %ErrorChain(&error), "failed to follow idle consumer groups; will retry");
        }
    }
}

impl Task {
    async fn round(&mut self) -> Result<(), Error> {
        let now = self.ops.view.now();
        let mut active = self.ops.clients.consumer_names().into_groups();
        active.extend(self.ops.clients.activity.take_announced());
        self.ops.sightings.0.lock().extend(active.iter().map(|group| (group.clone(), now)));

        // A consumer group that has returned must not look idle to the next leader.
        let has_returned = |group: &ConsumerGroup| {
            let recorded = self.ops.view.read(|state| state.last_active(group));
            recorded.is_some_and(|time| time.plus(2 * RECORD_INTERVAL) < now)
        };
        if self.recorded_at.elapsed() >= RECORD_INTERVAL || active.iter().any(has_returned) {
            self.record().await?;
        }
        self.delete_idle(&active).await
    }

    /// Moves the sightings into the state.
    async fn record(&mut self) -> Result<(), Error> {
        let ops = &self.ops;
        let mut seen = Vec::from_iter(ops.sightings.0.lock().clone());
        seen.retain(|(group, _)| ops.view.read(|state| state.group(group).is_some()));

        if ops.view.level() >= GROUP_ACTIVITY {
            for groups in seen.chunks(MAX_LISTED_GROUPS) {
                let command = Command::RecordActivity(RecordActivity { groups: groups.to_vec() });
                ops.replica.administer(&command, Instant::now() + PROPOSAL_TIMEOUT).await?;
            }
            seen.clear();
        }

        *ops.sightings.0.lock() = seen.into_iter().collect();
        self.recorded_at = Instant::now();
        Ok(())
    }

    async fn delete_idle(&mut self, active: &HashSet<ConsumerGroup>) -> Result<(), Error> {
        let Some((mut groups, idle_time)) = self.groups_of_pattern() else {
            self.idle_since.clear();
            self.was_active.clear();
            return Ok(());
        };

        // The tables are rebuilt, so that deleted consumer groups leave them.
        let now = Instant::now();
        let has_been_active =
            |group: &&ConsumerGroup| active.contains(*group) || self.was_active.contains(*group);
        self.was_active = groups.iter().filter(has_been_active).cloned().collect();
        groups.retain(|group| !active.contains(group));
        let since = |group: &ConsumerGroup| self.idle_since.get(group).copied().unwrap_or(now);
        self.idle_since = groups.iter().map(|group| (group.clone(), since(group))).collect();

        groups.retain(|group| self.is_idle_for(group, idle_time));
        for group in groups.into_iter().take(MAX_DELETIONS_PER_ROUND) {
            if !self.ops.clients.member_ids(&group).is_empty() {
                continue;
            }
            let command = Command::DeleteGroup(DeleteGroup { group: group.clone() });
            self.ops.replica.administer(&command, Instant::now() + PROPOSAL_TIMEOUT).await?;
            warn!(%group, "consumer group deleted: it has had no member for limits.idle_group_time");
        }
        Ok(())
    }

    /// The consumer groups that the pattern names, and the idle time. `None` unless a majority of the
    /// voters has this node's pattern, so that a typo in one file deletes nothing.
    fn groups_of_pattern(&self) -> Option<(Vec<ConsumerGroup>, Duration)> {
        let replica = &self.ops.replica;
        let limits = replica.limits();
        let idle_time = limits.duration(DeletionLimit::IdleTime);
        let agreed = limits.get(DeletionLimit::IdlePattern);
        let is_paused = limits.get(DeletionLimit::Paused) > 0;
        if !limits.is_confirmed() || agreed == 0 || idle_time.is_zero() || is_paused {
            return None;
        }

        let config = replica.effective_config().overridden(&self.ops.view.live_settings()).config;
        let pattern = &config.limits.idle_group_pattern;
        if checksum(pattern) != agreed {
            return None;
        }

        let mut groups = self.ops.view.group_names();
        groups.retain(|group| GroupPattern(pattern).matches(group));
        // A deleted lane is removed by its own task.
        groups.retain(|group| {
            !self
                .ops
                .view
                .read(|state| state.catalog.lanes.get(group).is_some_and(|lane| lane.is_deleted))
        });
        Some((groups, idle_time))
    }

    fn is_idle_for(&self, group: &ConsumerGroup, idle_time: Duration) -> bool {
        // A mistake in the settings can be undone for a grace period, which begins with the watch.
        let watched = self.idle_since[group].elapsed();
        let may_return =
            !self.was_active.contains(group) && self.leading_since.elapsed() < RETURN_TIME;
        if may_return || watched < self.ops.retention_grace() {
            return false;
        }

        // Members may have stayed for a while after the last record.
        let now = self.ops.view.clock().retention_time();
        let recorded = self.ops.last_active(group);
        watched >= idle_time
            || recorded.is_some_and(|time| time.plus(2 * RECORD_INTERVAL).plus(idle_time) <= now)
    }
}
