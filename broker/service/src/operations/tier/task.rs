//! The background tasks of tiered storage. Each has its own loop, so that one that waits for the
//! store holds up no other.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use gateway_core::run_blocking;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::delete::Deleted;
use super::{CONCURRENT_TOPICS, TierOps, status};
use crate::machine::Command;
use crate::machine::tier::OpenTier;
use crate::monitoring::tier::{Activity, TierTotals};
use crate::replica::{Error, Task};
use crate::tier::{name::directory_name, owner};

/// The pause between rounds, and its increase for each topic, since a round reads them all.
const INTERVAL: Duration = Duration::from_millis(500);
const PAUSE_PER_TOPIC: Duration = Duration::from_millis(1);
/// The pause after a failed round doubles up to this, since each may leave an orphan.
const MAX_BACKOFF: Duration = Duration::from_secs(8);
/// Sweeps are `backup.keep` apart, within these limits, and take at most a tenth of the time.
const MIN_SWEEP_INTERVAL: Duration = Duration::from_secs(5);
const MAX_SWEEP_INTERVAL: Duration = Duration::from_hours(24);
const SWEEP_PAUSE_FACTOR: u32 = 10;
/// The time between verifications of objects that are known to be damaged.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A standby with a store of its own reads a sample of the objects in each check.
const STANDBY_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time between checks of the cache for unused values.
const EVICTION_INTERVAL: Duration = Duration::from_secs(30);

/// Runs one round of a task, and returns the pause until the next.
type RunRound = fn(&Arc<TierOps>) -> BoxFuture<'_, Result<Duration, Error>>;

/// Starts the tasks of a leader.
pub fn lead(ops: &Arc<TierOps>, tasks: &mut JoinSet<()>) {
    let rounds = |activity, round: RunRound| repeat(Arc::clone(ops), activity, round);
    let leader_tasks = [
        Task::new("tier owner", rounds(Activity::Open, |ops| open(ops).boxed())),
        Task::listing("uploads", rounds(Activity::Upload, |ops| upload(ops).boxed())),
        Task::listing("offloads", rounds(Activity::Offload, |ops| offload(ops).boxed())),
        Task::listing("dropped objects", rounds(Activity::Delete, |ops| delete(ops).boxed())),
        Task::listing("orphaned objects", rounds(Activity::Sweep, |ops| sweep(ops).boxed())),
    ];
    for task in leader_tasks {
        task.spawn_on(tasks, &ops.tier.runtime);
    }
}

/// Starts the tasks of every replica.
pub fn watch(ops: &Arc<TierOps>, tasks: &mut JoinSet<()>) {
    let replica_tasks = [
        Task::new("tier store", check_store(Arc::clone(ops))),
        Task::new("damaged objects", recheck_damaged(Arc::clone(ops))),
        Task::new("refused reads", retry_refused(Arc::clone(ops))),
        Task::new("tier cache", evict_unused(Arc::clone(ops))),
        Task::listing("tier metrics", measure(Arc::clone(ops))),
    ];
    for task in replica_tasks {
        task.spawn_on(tasks, &ops.tier.runtime);
    }
}

async fn repeat(ops: Arc<TierOps>, activity: Activity, round: RunRound) {
    let mut backoff = INTERVAL;
    loop {
        let result = round(&ops).await;
        match &result {
            Err(Error::NotLeader { .. } | Error::Stopped | Error::Unknown) => {}
            Err(Error::Tier(error)) => ops.tier.metrics.report(activity, Some(error.to_string())),
            result => {
                ops.tier.metrics.report(activity, result.as_ref().err().map(Error::to_string));
            }
        }
        backoff = if result.is_ok() { INTERVAL } else { MAX_BACKOFF.min(2 * backoff) };
        sleep(result.unwrap_or(backoff)).await;
    }
}

fn pause(ops: &TierOps, has_more: bool) -> Duration {
    if has_more {
        Duration::ZERO
    } else {
        INTERVAL + PAUSE_PER_TOPIC.mul_f64(ops.view.topic_count() as f64)
    }
}

/// Renews the directory's `OWNER`, and records the directory and the URL if they are new.
async fn open(ops: &TierOps) -> Result<Duration, Error> {
    ops.replica.leading()?;
    ops.tier.check_as_leader().await?;
    let directory = ops.view.read(|state| state.tier.header.directory).unwrap_or_else(rand::random);
    ops.tier.write_owner(directory, ops.view.now()).await?;
    if ops.directory().is_none() {
        ops.commit(Command::OpenTier(OpenTier { directory, url: ops.tier.url.clone() })).await?;
        let directory =
            ops.directory().map(|directory| ops.tier.store.url(&directory_name(directory)));
        tracing::info!(directory, "tiered storage opened");
    }
    Ok(owner::INTERVAL)
}

async fn upload(ops: &Arc<TierOps>) -> Result<Duration, Error> {
    if ops.directory().is_none() {
        return Ok(INTERVAL);
    }
    let replica = Arc::clone(&ops.replica);
    let now = ops.view.now();
    let pressure = ops.tier.pressure();
    let find = move || {
        let mut due = Vec::new();
        for topic in replica.view.topic_names() {
            due.extend(
                status::pending(&replica, &topic)?.filter(|pending| pending.is_due(now, pressure)),
            );
        }
        Ok::<_, Error>(due)
    };
    let due = run_blocking(find).await?;
    if !due.is_empty() {
        ops.tier.check_as_leader().await?;
    }
    let mut jobs: Vec<_> =
        due.into_iter().map(|pending| ops.upload_topic(pending).boxed()).collect();
    for (object, _) in ops.tier.damaged() {
        if ops.view.read(|state| state.tier.cold(object.id.topic).end <= object.id.number) {
            jobs.push(ops.upload_again(object).map(|done| done.map(|()| false)).boxed());
        }
    }
    run_all(ops, jobs).await
}

async fn offload(ops: &TierOps) -> Result<Duration, Error> {
    let topics = ops.view.list(|state| &state.tier.topics, |_, id, _| [*id]);
    let is_usable = ops.directory().is_some() && !ops.is_store_down();
    let mut jobs = Vec::new();
    for topic in topics {
        tokio::task::consume_budget().await;
        let due = ops.due_offloads(topic)?.into_iter();
        let due: Vec<_> = due
            .take_while(|object| {
                is_usable && !ops.tier.is_damaged(object) || ops.cannot_wait(object)
            })
            .collect();
        if !due.is_empty() {
            jobs.push(ops.offload(due).boxed());
        }
    }
    run_all(ops, jobs).await
}

/// A job returns whether it has left work. Its failure stops no other, unless the store is down.
async fn run_all(
    ops: &TierOps,
    jobs: Vec<BoxFuture<'_, Result<bool, Error>>>,
) -> Result<Duration, Error> {
    let mut jobs = stream::iter(jobs).buffer_unordered(CONCURRENT_TOPICS);
    let mut has_more = Ok::<_, Error>(false);
    while (has_more.is_ok() || !ops.is_store_down())
        && let Some(result) = jobs.next().await
    {
        has_more = has_more.and_then(|more| Ok(result? || more));
    }
    Ok(pause(ops, has_more?))
}

async fn delete(ops: &TierOps) -> Result<Duration, Error> {
    Ok(match ops.delete_dropped().await? {
        Deleted::Some => pause(ops, true),
        Deleted::NoneDue => pause(ops, false),
        Deleted::AllRead => owner::INTERVAL,
    })
}

async fn sweep(ops: &TierOps) -> Result<Duration, Error> {
    let Some(directory) = ops.directory() else { return Ok(INTERVAL) };
    // Also keeps the wait for a store that hangs out of the measured time.
    ops.tier.check_as_leader().await?;
    let began = Instant::now();
    let keep = ops.replica.effective_config().config.backup.keep;
    ops.sweep(directory).await?;
    Ok(keep.max(began.elapsed() * SWEEP_PAUSE_FACTOR).clamp(MIN_SWEEP_INTERVAL, MAX_SWEEP_INTERVAL))
}

/// A leader checks in [`open`].
async fn check_store(ops: Arc<TierOps>) {
    loop {
        let has_caught_up = ops.replica.group.has_caught_up();
        if !ops.replica.is_leader() {
            ops.tier.check_as_follower(ops.view.now()).await;
        }
        let is_quiet =
            has_caught_up && !ops.replica.is_active() && ops.view.tier_problem().is_empty();
        sleep(if is_quiet { STANDBY_CHECK_INTERVAL } else { owner::INTERVAL }).await;
    }
}

/// Notices that a damaged object was put back.
async fn recheck_damaged(ops: Arc<TierOps>) {
    loop {
        for (object, damage) in ops.tier.damaged() {
            if !damage.skipped && ops.tier.verify(&object, false).await != Ok(None) {
                sleep(RECHECK_INTERVAL).await;
            }
        }
        sleep(RECHECK_INTERVAL).await;
    }
}

/// Notices that the store serves an object again that no consumer asks for.
async fn retry_refused(ops: Arc<TierOps>) {
    loop {
        sleep(RECHECK_INTERVAL).await;
        ops.tier.retry_refused_reads().await;
    }
}

async fn evict_unused(ops: Arc<TierOps>) {
    loop {
        sleep(EVICTION_INTERVAL).await;
        ops.tier.evict_unused();
    }
}

async fn measure(ops: Arc<TierOps>) {
    loop {
        let shared = Arc::clone(&ops);
        run_blocking(move || update_gauges(&shared)).await;
        sleep(2 * pause(&ops, false)).await;
    }
}

fn update_gauges(ops: &TierOps) {
    let group =
        ops.replica.is_leader().then(|| status::of_group(&ops.replica, None).ok()).flatten();
    let damaged = ops.tier.damaged().iter().filter(|(_, damage)| !damage.skipped).count() as u64;
    let cache_bytes = ops.tier.cache_bytes();
    let mut gauges = ops.tier.metrics.status();
    gauges.damaged_objects = damaged;
    gauges.cache_bytes = cache_bytes;
    gauges.problems.retain(|activity, _| match group {
        Some(_) => *activity != Activity::Probe,
        None => activity.is_of_followers(),
    });
    gauges.totals = group.map(|group| TierTotals {
        lag_seconds: group.topics.iter().map(|topic| topic.upload_lag_ms).max().unwrap_or(0) / 1000,
        objects: group.topics.iter().map(|topic| topic.objects).sum(),
        bytes: group.topics.iter().map(|topic| topic.tiered_bytes).sum(),
        dropped_objects: group.dropped_objects,
    });
}
