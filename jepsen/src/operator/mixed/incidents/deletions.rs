//! A deletion takes all that the operator meant, and nothing else.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use proto::clock::wall_now;
use tokio::time::sleep;

use super::{
    BATCH, EXPIRY, POLL_PAUSE, TIMEOUT, WRONG_RETENTION, consumer, create, final_read, is_accepted,
    normal_topic, producer, record_unexpected, send,
};
use crate::db::{Member, http};
use crate::operator::history::{Action, Mode, Protocol};
use crate::operator::mixed::Site;
use crate::operator::mixed::catalog::{DedupKey, Topic, topic};
use crate::operator::mixed::draft::Kind;
use crate::operator::mqadmin::Mqadmin;
use crate::operator::queues::SECOND;

/// No timer with this delay fires during its incident.
const LONG_DELAY: Duration = Duration::from_hours(1);

/// One file shortens a topic's retention time, and another omits a topic.
pub(super) async fn apply_wrong_files(site: Site<'_>) -> Result<()> {
    let mqadmin = site.mqadmin;
    let shortened = normal_topic("apply-shortened");
    let pruned = normal_topic("apply-pruned");
    for topic in [shortened, pruned] {
        create(mqadmin, topic).await?;
        send(mqadmin, topic, BATCH).await?;
    }

    let entry = format!("{}: {{queues: 2, retention: {WRONG_RETENTION}}}", shortened.name);
    let file = site.scratch.join("wrong-spec.yaml");

    // Each file has one mistake, so that one refusal cannot cover for the other.
    for (topic, entries) in [(shortened, entry.as_str()), (pruned, "")] {
        fs::write(&file, format!("topics: {{{entries}}}\n"))
            .with_context(|| file.display().to_string())?;
        let line = format!("apply -f {} --prune {} --yes", file.display(), topic.name);
        is_accepted(mqadmin, &line, "found unread messages").await?;
    }

    // The final read needs a route, even if the topic was deleted.
    create(mqadmin, pruned).await?;
    sleep(EXPIRY).await;
    final_read(mqadmin, shortened).await?;
    final_read(mqadmin, pruned).await
}

/// The rounds have drained, so no other topic has timers.
pub(super) async fn delete_timers(site: Site<'_>) -> Result<()> {
    let mqadmin = site.mqadmin;
    let mut topic = topic("deleted-timers", "DELAY", DedupKey::Id);
    topic.brokers = &[SECOND];
    create(mqadmin, topic).await?;

    let delayed = Kind::Delayed { due_ms: wall_now().plus(LONG_DELAY).0 };
    producer(mqadmin, topic, Protocol::Grpc).send_new(delayed, BATCH).await?;
    let stored = wait_for_timers(site.second, BATCH as f64).await?;
    ensure!(stored > 0.0, "{SECOND} reports no pending timers");

    delete(mqadmin, topic).await?;
    let left = wait_for_timers(site.second, 0.0).await?;
    if left > 0.0 {
        record_unexpected(mqadmin, topic, format!("{left} timers are pending after deleteTopic"));
    }
    Ok(())
}

/// The consumer's old offsets are valid in the new topic by the time it reconnects.
pub(super) async fn recreate_topic(mqadmin: &Mqadmin<'_>) -> Result<()> {
    let topic = normal_topic("recreated");
    create(mqadmin, topic).await?;
    send(mqadmin, topic, BATCH).await?;
    let mut reader = consumer(mqadmin, topic, "classic", Mode::Clustering);
    reader.catch_up(TIMEOUT).await?;

    reader.reconnect(mqadmin.nameserver);
    delete(mqadmin, topic).await?;
    create(mqadmin, topic).await?;
    send(mqadmin, topic, 2 * BATCH).await?;

    reader.finish(TIMEOUT).await
}

async fn delete(mqadmin: &Mqadmin<'_>, topic: Topic) -> Result<()> {
    mqadmin.apply(Action::Delete, &format!("deleteTopic -t {} --yes", topic.name)).await
}

/// Returns the number of pending timers once it is `expected`, or [`TIMEOUT`] has passed.
async fn wait_for_timers(broker: &Member, expected: f64) -> Result<f64> {
    let since = Instant::now();
    loop {
        let pending = pending_timers(broker).await;
        if pending.as_ref().is_ok_and(|count| *count == expected) || since.elapsed() > TIMEOUT {
            return pending;
        }
        sleep(POLL_PAUSE).await;
    }
}

async fn pending_timers(broker: &Member) -> Result<f64> {
    const METRIC: &str = "raftmq_timers_pending";

    let metrics = http::get_async(broker.metrics(), "/metrics").await?;
    let count = http::samples(&metrics)
        .find_map(|(series, value)| series.starts_with(METRIC).then_some(value));
    count.with_context(|| format!("{} does not report {METRIC}", broker.name))
}
