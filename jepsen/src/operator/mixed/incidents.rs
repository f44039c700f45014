//! Mistakes and accidents that must not cost an unread message.
//!
//! Each needs its steps in one order, so each is a script with topics of its own. They follow the
//! rounds, because a wrong retention time or a failover would affect every application.

mod deletions;
mod failover;
mod limits;
mod rollouts;

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::Site;
use super::catalog::{DedupKey, Topic, topic};
use super::draft::Kind;
use super::producer::Producer;
use crate::operator::consumer::Consumer;
use crate::operator::history::{Action, Event, Mode, Outcome, Protocol};
use crate::operator::ledger::Entry;
use crate::operator::mqadmin::{Mqadmin, RETRY_PAUSE, RETRY_TIMEOUT};

/// The number of messages in one step of a script.
const BATCH: usize = 10;
/// The retention time that nobody meant to set.
const WRONG_RETENTION: &str = "1s";
/// A limit that is in force has deleted its messages after this long.
const EXPIRY: Duration = Duration::from_secs(9);
/// How long a consumer waits for a message that is already in its queue.
const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_PAUSE: Duration = Duration::from_millis(250);

/// The numbers are above those of the applications and the operator's tasks.
static NEXT_PRODUCER: AtomicU32 = AtomicU32::new(2_000);

pub(super) async fn run(site: Site<'_>) {
    let mqadmin = site.mqadmin;
    let history = mqadmin.history;

    tokio::join!(
        async { history.note(Box::pin(rollouts::widen_filters(mqadmin)).await) },
        async { history.note(Box::pin(limits::resend_beyond_size_limit(mqadmin)).await) },
        async { history.note(Box::pin(deletions::apply_wrong_files(site)).await) },
        async { history.note(Box::pin(deletions::delete_timers(site)).await) },
        async { history.note(Box::pin(deletions::recreate_topic(mqadmin)).await) },
    );
    history.note(Box::pin(limits::elect_replica_with_typo(site)).await);
    history.note(Box::pin(failover::lose_region(site)).await);
}

/// A topic with the brokers' retention time.
const fn normal_topic(name: &'static str) -> Topic {
    topic(name, "NORMAL", DedupKey::Id)
}

async fn create(mqadmin: &Mqadmin<'_>, topic: Topic) -> Result<()> {
    mqadmin.apply(Action::Create, &topic.creation()).await
}

fn producer<'a>(mqadmin: &Mqadmin<'a>, topic: Topic, protocol: Protocol) -> Producer<'a> {
    Producer::new(NEXT_PRODUCER.fetch_add(1, Ordering::Relaxed), topic, protocol, mqadmin)
}

/// Spreads normal messages evenly over the topic's queues.
async fn send(mqadmin: &Mqadmin<'_>, topic: Topic, count: usize) -> Result<()> {
    producer(mqadmin, topic, Protocol::Remoting).send_new(Kind::Normal, count).await
}

/// The first member of the consumer group `TOPIC-SUFFIX`.
fn consumer<'a>(mqadmin: &Mqadmin<'a>, topic: Topic, suffix: &str, mode: Mode) -> Consumer<'a> {
    let group = format!("{}-{suffix}", topic.name);
    Consumer::new(group, topic.name, mode, mqadmin.nameserver, mqadmin.history)
}

async fn final_read(mqadmin: &Mqadmin<'_>, topic: Topic) -> Result<()> {
    consumer(mqadmin, topic, "final", Mode::FinalRead).finish(TIMEOUT).await
}

/// Repeats a command until it succeeds, or is refused with `reason` in its error.
async fn is_accepted(mqadmin: &Mqadmin<'_>, line: &str, reason: &str) -> Result<bool> {
    let since = Instant::now();
    loop {
        match mqadmin.attempt(Action::Maintain, line, &[]).await? {
            Outcome::Ok => return Ok(true),
            Outcome::Refused(error) if error.contains(reason) => return Ok(false),
            other => ensure!(since.elapsed() < RETRY_TIMEOUT, "mqadmin {line}: {other:?}"),
        }
        sleep(RETRY_PAUSE).await;
    }
}

fn record_unexpected(mqadmin: &Mqadmin<'_>, topic: Topic, what: String) {
    mqadmin.history.record(Event::Ledger(Entry::Unexpected { topic: topic.name, what }));
}
