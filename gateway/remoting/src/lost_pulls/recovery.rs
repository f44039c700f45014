//! Checks a consumer for lost pulls, and forces a rebalance if it has any.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{ConsumerGroup, Queue, remoting};
use tokio::time::sleep;

use super::{
    checks::Check,
    consumer::Consumer,
    rebalance::{self, Goal},
    replicas::PULL_TIMEOUT,
    running_info::{HeldQueue, Library, NoReport, Report},
    suspects::Suspects,
};
use crate::{call::Call, connection::Phase, cursor::CursorKey};

/// After a failed pull, Java pauses for 1 s and Go for 3 s, and then they pull by themselves.
const JAVA_GRACE: Duration = Duration::from_millis(1200);
const GO_GRACE: Duration = Duration::from_millis(3200);
/// The time that a client has to begin its next pull after a response.
const PULL_DELAY: Duration = Duration::from_millis(200);
/// A consumer that needs longer than this for its buffered messages has work.
const MAX_WORK_TIME: Duration = Duration::from_secs(1);
/// A consumer that is just starting can ask for the members this long before its first heartbeat.
const FIRST_HEARTBEAT_DELAY: Duration = Duration::from_millis(500);
/// A client can dial again this long before a replica notices the crash.
const DETECTION_TIME: Duration = Duration::from_secs(2);

/// For a request for the member list. A consumer that sends it before a heartbeat has dialled again,
/// and after a crash any may have.
pub(crate) fn start_after_member_request(call: &Call, group: &ConsumerGroup) {
    if let Some(consumer) = Consumer::of(call, group)
        && (!consumer.is_member() || call.server.replicas.recent_crash().is_some())
    {
        start(consumer);
    }
}

/// For a member list that is empty. A consumer that has sent no heartbeat since it dialled again is
/// registered only through its other connections, and a crash can end the last of those.
pub(crate) fn start_without_members(call: &Call, group: &ConsumerGroup) {
    if call.server.readers.contains(call.connection.id)
        && let Some(consumer) = Consumer::of(call, group)
        && !consumer.is_member()
    {
        call.connection.lost_pull_checks.note_unregistered(group);
        start(consumer);
    }
}

/// For a consumer's periodic commit: if it does not pull that queue here, it has done so elsewhere.
pub(crate) fn start_after_commit(call: &Call, key: &CursorKey) {
    let state = call.connection.pull_state(key);
    if (!state.is_served || state.is_idle)
        && let Some(consumer) = Consumer::of(call, &key.group)
        && consumer.broker == key.broker
        && !consumer.seen().is_pulled(&key.queue)
    {
        start(consumer);
    }
}

/// A consumer asks for its offset when it takes a queue. Only Go needs to be spared further
/// rebalances: it forgets its uncommitted offsets in each, and Java commits them.
pub(crate) fn note_offset_query(call: &Call, key: &CursorKey) {
    if Library::of(&call.frame.language) == Some(Library::Go) {
        call.connection.lost_pull_checks.note_retaken(&key.group, &key.queue.topic);
    }
}

fn start(mut consumer: Consumer) {
    let connection = Arc::clone(&consumer.connection);
    let last_crash = consumer.server.replicas.recent_crash();
    if !connection.lost_pull_checks.begin(&consumer.group, last_crash) {
        return;
    }

    tokio::spawn(async move {
        let end = tokio::select! {
            end = check(&mut consumer) => end,
            () = connection.reached(Phase::Released) => Check::Ended(Instant::now()),
        };

        let was_omitted = consumer.omissions().is_some();
        consumer.set_check(end);
        if was_omitted {
            consumer.notify();
        }
    });
}

async fn check(consumer: &mut Consumer) -> Check {
    let started = Instant::now();
    let first = match first_report(consumer).await {
        Ok(first) => first,
        Err(NoReport::Failed) => return Check::Interrupted,
        Err(NoReport::Refused | NoReport::UnknownId) => return Check::Ended(Instant::now()),
    };
    if !first.is_push_consumer {
        return Check::Unsupported;
    }

    // The consumer has chosen such a queue's start itself, and could choose a later one next time.
    if first.queues.values().any(HeldQueue::lacks_offset) {
        return match consumer.library {
            Library::Java => Check::Ended(Instant::now()),
            // It reports the same if it has failed to reach a broker.
            Library::Go => Check::Interrupted,
        };
    }

    let was_unregistered = consumer.is_unregistered();
    match watch_queues(consumer, &first, started).await {
        // It may have cleared queues whose pulls are refused now.
        Ok(()) if consumer.is_unregistered() && !was_unregistered => Check::Interrupted,
        Ok(()) => Check::Ended(Instant::now()),
        Err(_) => Check::Interrupted,
    }
}

async fn first_report(consumer: &mut Consumer) -> Result<Report, NoReport> {
    let mut result = consumer.report().await;
    if consumer.library != Library::Go {
        return result;
    }
    if matches!(result, Err(NoReport::UnknownId)) && !consumer.is_member() {
        result = consumer.guess_id_and_report().await;
    }

    // A heartbeat that has crossed the request names the client's id.
    if matches!(result, Err(NoReport::UnknownId)) {
        sleep(FIRST_HEARTBEAT_DELAY).await;
        if consumer.is_member() {
            result = consumer.report().await;
        }
    }

    let sign_of_loss = match result {
        Err(NoReport::UnknownId) => {
            let reason =
                "it is registered nowhere, so its pulls are refused until its next heartbeat";
            (!consumer.is_member()).then_some(reason)
        }
        Err(NoReport::Refused) => {
            let reason = "it has dialled again after a crash, and cannot report its queues";
            follows_crash(consumer).then_some(reason)
        }
        Ok(_) | Err(NoReport::Failed) => return result,
    };
    if let Some(reason) = sign_of_loss {
        let goal = if follows_crash(consumer) { Goal::DropQueues } else { Goal::Heartbeat };
        rebalance::force_blindly(consumer, goal, reason).await;
    }
    consumer.report_patiently().await
}

/// Returns when every queue of the `first` report is pulled again, or its pull has timed out.
async fn watch_queues(
    consumer: &Consumer,
    first: &Report,
    started: Instant,
) -> Result<(), NoReport> {
    let mut suspects = Suspects::new(&consumer.broker, first);
    let mut unpulled = suspects.queues();
    let mut unpulled_since = started;
    while started.elapsed() < PULL_TIMEOUT {
        suspects.clear_pulled(&consumer.seen());
        if suspects.queues().is_empty() || consumer.is_slow() {
            break;
        }

        // The replicas are asked before the client. If one has just responded to a pull, the report
        // then shows the next pull.
        let earlier_count = unpulled.len();
        unpulled = without_open_pull(consumer, suspects.queues()).await;
        if unpulled.len() > earlier_count {
            unpulled_since = Instant::now();
        }
        sleep(rebalance::interval_after(started).max(PULL_DELAY)).await;
        if unpulled.is_empty() || unpulled_since.elapsed() < grace(consumer, first) {
            continue;
        }

        let report = consumer.report_patiently().await?;
        suspects.update(&consumer.seen(), &report);
        if !is_worth_a_rebalance(consumer, &suspects.starved(unpulled.clone(), &report), &report) {
            continue;
        }

        let Some(report) = report_without_work(consumer, report).await? else { continue };
        suspects.update(&consumer.seen(), &report);
        let lost = suspects.starved(unpulled.clone(), &report);
        if is_worth_a_rebalance(consumer, &lost, &report) {
            rebalance::force(consumer, &lost, &mut suspects, &report).await?;
        }
    }
    Ok(())
}

/// A report from after the consumer has finished all messages of `first`; `None` if that takes long.
/// A rebalance drops all queues, so it would repeat such work, or let another member overtake it.
async fn report_without_work(
    consumer: &Consumer,
    first: Report,
) -> Result<Option<Report>, NoReport> {
    if !first.has_work_from(&first) {
        return Ok(Some(first));
    }

    let started = Instant::now();
    while started.elapsed() < MAX_WORK_TIME {
        sleep(PULL_DELAY).await;
        let report = consumer.report_patiently().await?;
        if !report.has_work_from(&first) {
            return Ok(Some(report));
        }
    }
    Ok(None)
}

async fn without_open_pull(consumer: &Consumer, mut queues: Vec<Queue>) -> Vec<Queue> {
    let Consumer { server, broker, group, .. } = consumer;
    let mut open = server.replicas.with_open_pulls(broker, group, &queues).await;
    open.extend(server.readers.with_open_pulls(broker, group, &queues));

    // A pull that is refused again and again is open most of the time.
    queues.retain(|queue| !open.contains(queue) || consumer.pull_state(queue).needs_heartbeat);
    queues
}

/// Whether the client has opened its connection since a recent crash.
fn follows_crash(consumer: &Consumer) -> bool {
    let opened = consumer.connection.identity.opened;
    let crash = consumer.server.replicas.recent_crash();
    crash.is_some_and(|noticed| opened + DETECTION_TIME > noticed)
}

/// How long the client may be pausing between two pulls. A crash fails no pull of a Go client.
fn grace(consumer: &Consumer, report: &Report) -> Duration {
    match consumer.library {
        Library::Java => JAVA_GRACE.saturating_add(report.pull_interval),
        Library::Go if follows_crash(consumer) && !report.is_orderly => Duration::ZERO,
        Library::Go => GO_GRACE,
    }
}

fn is_worth_a_rebalance(consumer: &Consumer, lost: &[Queue], report: &Report) -> bool {
    // Retries are delayed anyway, so they can wait for the timeout of their pull.
    if lost.iter().all(|queue| remoting::retrying_group(&queue.topic).is_some()) {
        return false;
    }

    // After a rebalance, an orderly Go consumer pauses in all its queues until it next renews its
    // locks, for up to 20 s. That is better than waiting only if it has lost half of its pulls.
    let awaits_locks = consumer.library == Library::Go && report.is_orderly;
    !awaits_locks || 2 * lost.len() >= report.queues.len()
}
