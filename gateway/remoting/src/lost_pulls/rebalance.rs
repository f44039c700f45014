//! Makes a consumer drop its queues and take them again, which begins a new pull for each.
//!
//! For each topic, a client asks a random broker group for the member list, and only this one omits
//! it. So it can take many rebalances until the client has dropped the queues that matter.

use std::time::{Duration, Instant};

use proto::Queue;
use tokio::time::sleep;
use tracing::warn;

use super::{
    checks::{Check, NOTIFICATION_INTERVAL},
    consumer::Consumer,
    running_info::{Library, NoReport, Report},
    suspects::Suspects,
};

/// The longest interval between two reports.
const MAX_INTERVAL: Duration = Duration::from_secs(1);
/// How long a client is asked to take its queues again. Some may belong to another member by now.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time, Java repairs a half-dropped queue by itself.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(120);
/// A client that gives no report is omitted for at least this time, and from this many lists.
const MIN_BLIND_TIME: Duration = Duration::from_secs(1);
const MIN_BLIND_LISTS: u32 = 12;
const MAX_BLIND_TIME: Duration = Duration::from_secs(5);

/// The purpose of a rebalance that is forced without a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    DropQueues,
    /// The client sends a heartbeat when it drops any topic, and can be asked for a report then.
    Heartbeat,
}

/// Omits the client until it has dropped the `lost` queues, and notifies it until it holds all those
/// of the report `before` again.
pub(super) async fn force(
    consumer: &Consumer,
    lost: &[Queue],
    suspects: &mut Suspects,
    before: &Report,
) -> Result<(), NoReport> {
    let reason =
        format!("it no longer pulls {} of its queues, and has run out of work", lost.len());
    if !consumer.announce_rebalance(&reason) {
        return Ok(());
    }

    // The report is newer than any queue that the client has taken so far.
    consumer.connection.lost_pull_checks.forget_retaken(&consumer.group);
    let mut result = drop_and_restore(consumer, lost, suspects, before).await;
    if result == Err(NoReport::Refused) {
        if consumer.omissions().is_some() {
            omit_blindly(consumer, Goal::DropQueues).await;
        }
        result = Ok(());
    }
    stop_omitting(consumer);
    result
}

/// The same for a client that gives no report.
pub(super) async fn force_blindly(consumer: &Consumer, goal: Goal, reason: &str) {
    if consumer.has_retaken_topics() || !consumer.announce_rebalance(reason) {
        return;
    }

    omit_blindly(consumer, goal).await;
    stop_omitting(consumer);
}

async fn omit_blindly(consumer: &Consumer, goal: Goal) {
    consumer.set_check(Check::Omitting(0));
    let started = Instant::now();
    while started.elapsed() < MAX_BLIND_TIME && !consumer.is_slow() {
        consumer.notify_if_due();
        sleep(NOTIFICATION_INTERVAL).await;

        // Other broker groups still list the client, so it takes its queues and drops them again
        // while it is omitted here. Each time, it repeats the messages that it has not committed.
        if consumer.has_retaken_topics() || (goal == Goal::Heartbeat && consumer.is_member()) {
            break;
        }
        if started.elapsed() >= MIN_BLIND_TIME && consumer.omissions() >= Some(MIN_BLIND_LISTS) {
            break;
        }
    }
}

/// A rebalance must follow the last list that omitted the client, which it may not have applied yet.
fn stop_omitting(consumer: &Consumer) {
    consumer.set_check(Check::Running);
    consumer.notify();
}

async fn drop_and_restore(
    consumer: &Consumer,
    lost: &[Queue],
    suspects: &mut Suspects,
    before: &Report,
) -> Result<(), NoReport> {
    let started = Instant::now();
    let mut restore_until = started + RESTORE_TIMEOUT;
    let mut must_drop = true;
    while started.elapsed() < REBALANCE_TIMEOUT && Instant::now() < restore_until {
        let was_omitted = must_drop;
        consumer.set_check(if must_drop { Check::Omitting(0) } else { Check::Running });
        consumer.notify_if_due();
        sleep(interval_after(started)).await;

        let report = consumer.report().await?;
        suspects.update(&consumer.seen(), &report);
        let half_dropped = half_dropped(consumer, before, &report);
        let has_lost =
            lost.iter().any(|queue| suspects.contains(queue)) && !consumer.has_retaken_topics();
        must_drop = (has_lost && !consumer.is_slow()) || half_dropped.contains(&0);

        if must_drop || !half_dropped.is_empty() {
            restore_until = Instant::now() + RESTORE_TIMEOUT;
        } else if !was_omitted && holds_all(before, &report) {
            break;
        }
    }

    if must_drop {
        let peer = consumer.connection.peer;
        let group = &consumer.group;
        warn!(%peer, %group, "a consumer ignores the forced rebalance; its queues stay paused");
    }
    Ok(())
}

/// Most clients react at once. One that does not is asked less and less often.
pub(super) fn interval_after(started: Instant) -> Duration {
    (started.elapsed() / 10).clamp(NOTIFICATION_INTERVAL, MAX_INTERVAL)
}

/// An orderly Java consumer waits 1 s for its listener when it drops a queue. After that the queue
/// stays, stopped, until a rebalance drops it again. For each such queue, this returns the number of
/// messages that the listener is still handling.
fn half_dropped(consumer: &Consumer, before: &Report, report: &Report) -> Vec<u64> {
    if consumer.library != Library::Java || !report.is_orderly {
        return Vec::new();
    }

    let mut handled_messages = Vec::new();
    for (queue, held) in &report.queues {
        let was_active = before.queues.get(queue).is_some_and(|earlier| !earlier.dropped);
        if held.dropped && was_active {
            handled_messages.push(held.transaction_msg_count);
        }
    }
    handled_messages
}

fn holds_all(before: &Report, report: &Report) -> bool {
    let mut wanted = before.queues.iter().filter(|(_, held)| !held.dropped);
    wanted.all(|(queue, _)| report.queues.contains_key(queue))
}
