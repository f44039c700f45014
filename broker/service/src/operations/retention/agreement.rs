//! The leader's task that makes the limits that delete a decision of the broker group.
//!
//! It asks the voters for the values that they were started with (`settings/deletion.rs`), counts
//! them (`ballot.rs`), and puts the result in force (`replica/deletion_limits.rs`). It also records
//! the result, so that the next leader knows which values are shorter, even after a restore or in
//! the other region.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use proto::ErrorChain;
use proto::admin::{LiveSetting, PreviewRetentionRequest};
use proto::standby::epoch_of;
use raft::NodeId;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::RetentionOps;
use super::ballot::{Ballot, Poll};
use super::expire::PROPOSAL_TIMEOUT;
use crate::machine::Command;
use crate::machine::catalog::agreed_limits::AgreedLimits;
use crate::replica::{Error, Replica};
use crate::settings::deletion::{DeletionLimit, LimitValues};

const INTERVAL: Duration = Duration::from_secs(2);
/// The interval while nothing can be deleted, because too few voters have reported.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The leader warns after this many such polls, and again after as many.
const POLLS_PER_WARNING: u64 = 240;
/// Bounds the count of unread messages for a warning.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// Withdraws the decision when this node stops leading.
struct Leading<'a>(&'a Replica);

impl Drop for Leading<'_> {
    fn drop(&mut self) {
        self.0.decide_limits(None);
    }
}

/// Runs until dropped.
pub async fn run(ops: Arc<RetentionOps>) {
    let _leading = Leading(&ops.replica);
    let mut ballot = Ballot::new(ops.replica.recorded_limits().unwrap_or_default());
    let mut failed_polls = 0_u64;
    loop {
        if let Err(error) = round(&ops, &mut ballot).await {
            debug!(error = %ErrorChain(&error), "the agreed limits are not recorded; will retry");
        }
        if ops.replica.limits().is_confirmed() {
            sleep(INTERVAL).await;
            continue;
        }

        failed_polls += 1;
        if failed_polls.is_multiple_of(POLLS_PER_WARNING) {
            warn!(
                "no majority of the voters reports its retention limits, so nothing expires or is \
                 evicted; start the other replicas"
            );
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn round(ops: &Arc<RetentionOps>, ballot: &mut Ballot) -> Result<(), Error> {
    let replica = &ops.replica;
    let status = replica.group.status();
    let voters = status.members.iter().filter(|member| member.voter);
    let voters: Vec<NodeId> = voters.map(|member| member.node_id).collect();
    let poll = poll(ops, &voters).await;
    if !poll.has_majority() {
        return Ok(());
    }

    let is_first_count = ballot.decision.voted.is_empty();
    let previous = ballot.decision.agreed.clone();
    let has_switched = replica.regions().standbys().contains(&NodeId(previous.voter));
    if has_switched {
        ballot.inherit(&poll);
    }
    if previous.limits.is_empty() && epoch_of(status.term.0) > 0 {
        ballot.assume_unlimited_retention();
    }
    ballot.decision.agreed.voter = voters[0].0;
    let lowered = ballot.count(&poll);

    // The decision does not wait for its record, which a full log may refuse.
    replica.decide_limits(Some(ballot.decision.clone()));
    log_changes(&previous, &ballot.decision.agreed, is_first_count);
    for limit in lowered {
        warn_of_lowering(ops, limit, ballot.decision.voted[&limit]).await;
    }
    record(replica, &ballot.decision.agreed).await
}

async fn poll(ops: &RetentionOps, voters: &[NodeId]) -> Poll {
    let voters = join_all(voters.iter().map(|voter| values_of(ops, *voter))).await;
    let version = |limit: &DeletionLimit| (*limit, ops.view.live_setting_version(limit.key()));
    let live = ops.view.live_settings();
    let grace = DeletionLimit::Grace;
    let live_grace_ms = live.get(grace.key()).and_then(|text| grace.parse(text));
    Poll {
        voters,
        versions: DeletionLimit::ALL.iter().map(version).collect(),
        live_grace: live_grace_ms.map(Duration::from_millis),
        now: tokio::time::Instant::now(),
    }
}

async fn values_of(ops: &RetentionOps, voter: NodeId) -> LimitValues {
    let Some(reported) = ops.replica.regions().limits_of(voter).await else {
        return LimitValues::new();
    };

    let value = |limit: &DeletionLimit| {
        let unknown = limit.if_unknown().filter(|_| !reported.is_empty());
        Some((*limit, reported.get(limit.key()).copied().or(unknown)?))
    };
    DeletionLimit::ALL.iter().filter_map(value).collect()
}

async fn record(replica: &Replica, agreed: &AgreedLimits) -> Result<(), Error> {
    if replica.recorded_limits().as_ref() == Some(agreed) {
        return Ok(());
    }

    let command = Command::PutAgreedLimits(agreed.clone());
    replica.administer(&command, Instant::now() + PROPOSAL_TIMEOUT).await
}

fn log_changes(previous: &AgreedLimits, current: &AgreedLimits, is_first_count: bool) {
    for limit in DeletionLimit::ALL {
        let key = limit.key();
        let Some(old) = previous.limits.get(key) else { continue };
        let Some(new) = current.limits.get(key) else { continue };

        let value = limit.format(new.value);
        if new.inherited_at.is_some() && (is_first_count || new != old) {
            warn!(
                "{key} stays {value}, as in the backup or the other region, although the voters have \
                 a shorter limit; to use theirs, run mqadmin updateBrokerConfig -k {key} --own"
            );
        } else if new.value != old.value {
            info!("the voters have changed {key} from {} to {value}", limit.format(old.value));
        }
    }
}

async fn warn_of_lowering(ops: &Arc<RetentionOps>, limit: DeletionLimit, value: u64) {
    if ops.replica.limits().agreed(limit).is_none() {
        return;
    }

    let unread_messages = count_unread(ops, limit).await;
    warn!(
        unread_messages,
        grace = ?ops.retention_grace(),
        "a majority of the voters has a shorter limit: {} will be {} after log.retention_grace; to \
         gain time, raise log.retention_grace with mqadmin updateBrokerConfig",
        limit.key(),
        limit.format(value),
    );
}

/// The unread messages that exceed the majority's value, if they can be counted.
async fn count_unread(ops: &Arc<RetentionOps>, limit: DeletionLimit) -> Option<u64> {
    use DeletionLimit::{DeadLetterTime, RetentionBytes, RetentionTime};
    if !matches!(limit, RetentionTime | DeadLetterTime | RetentionBytes) {
        return None;
    }

    let request = PreviewRetentionRequest {
        setting: Some(LiveSetting { key: limit.key().to_owned(), ..LiveSetting::default() }),
        ..Default::default()
    };
    let counting = ops.preview_retention(request, Instant::now() + COUNT_TIMEOUT);
    let preview = timeout(COUNT_TIMEOUT, counting).await.ok()?.ok()?;
    preview.error.is_none().then(|| preview.unread.values().sum())
}
