//! The operator's changes to topics and broker groups. None is forced, so none may lose a message.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use super::check::is_consumed;
use super::history::{Action, History, Outcome, Placement};
use super::mqadmin::{Mqadmin, RETRY_PAUSE};
use super::stage::{Stage, Stages};

/// The broker group with three replicas, where the topics begin.
pub(super) const FIRST: &str = "broker-a";
/// The one that they are extended to, and that is retired.
pub(super) const SECOND: &str = "broker-b";

/// Has consumer groups that are offline.
pub(super) const ORDERS: &str = "orders";
/// All its consumer groups keep up, so its queues look drained.
pub(super) const PAYMENTS: &str = "payments";
/// Has no consumer group. It fills log segments, which an eviction could delete.
pub(super) const ARCHIVE: &str = "archive";
pub(super) const TOPICS: [&str; 3] = [ORDERS, PAYMENTS, ARCHIVE];

const INITIAL_QUEUES: u32 = 4;
const SHRUNK_QUEUES: Range<u32> = 1..3;
const GROWN_QUEUES: Range<u32> = 4..7;
/// How long a change stays before the next, in ms.
const HOLD_MS: Range<u64> = 2_000..5_000;
/// How long a shrunk topic waits for its consumer groups.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
const CATCH_UP_POLL: Duration = Duration::from_millis(500);
/// Covers the minute for which a closed broker group waits for stale routes.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Debug, Clone, Copy)]
enum Change {
    /// Shrinks a topic on a broker group, then grows it.
    Resize(&'static str, &'static str),
    /// Closes a broker group, then reopens it.
    Close(&'static str),
}

pub(super) async fn create(mqadmin: &Mqadmin<'_>) -> Result<()> {
    for topic in TOPICS {
        let line = format!("updateTopic -t {topic} -b {FIRST} -w {INITIAL_QUEUES}");
        mqadmin.apply(Action::Create, &line).await?;
    }
    Ok(())
}

/// Extends the topics, makes rounds of changes until `until`, and retires the second group.
pub(super) async fn operate(
    mqadmin: &Mqadmin<'_>,
    stages: &Stages,
    mut random: StdRng,
    until: Instant,
) -> Result<()> {
    for topic in TOPICS {
        let line = format!("updateTopic -t {topic} -b {SECOND} -w {INITIAL_QUEUES}");
        mqadmin.apply(Action::Extend, &line).await?;
    }
    let mut round = [
        Change::Resize(PAYMENTS, FIRST),
        Change::Resize(ORDERS, SECOND),
        Change::Close(FIRST),
        Change::Close(SECOND),
    ];
    loop {
        round.shuffle(&mut random);
        for change in round {
            hold(&mut random).await;
            make_and_undo(mqadmin, stages, &mut random, change).await?;
        }
        if Instant::now() > until {
            hold(&mut random).await;
            return retire(mqadmin, stages).await;
        }
    }
}

async fn hold(random: &mut StdRng) {
    sleep(Duration::from_millis(random.random_range(HOLD_MS))).await;
}

/// Lets the removed queues drain, because only then might a broker discard them. A timeout is no
/// error: the checker reports a message that never arrives.
async fn wait_until_consumed(history: &History, topic: &str) {
    let shrunk_ms = history.now_ms();
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    while !is_consumed(&history.lines(), topic, shrunk_ms) && Instant::now() < deadline {
        sleep(CATCH_UP_POLL).await;
    }
}

async fn make_and_undo(
    mqadmin: &Mqadmin<'_>,
    stages: &Stages,
    random: &mut StdRng,
    change: Change,
) -> Result<()> {
    match change {
        Change::Resize(topic, broker) => {
            let resize = |count: u32| format!("updateTopic -t {topic} -b {broker} -w {count}");
            mqadmin.apply(Action::Shrink, &resize(random.random_range(SHRUNK_QUEUES))).await?;
            if topic == PAYMENTS {
                wait_until_consumed(mqadmin.history, topic).await;
                hold(random).await;
                stages.advance(Stage::Shrunk);
            }
            hold(random).await;
            mqadmin.apply(Action::Grow, &resize(random.random_range(GROWN_QUEUES))).await
        }
        Change::Close(broker) => {
            mqadmin.apply(Action::Close, &format!("wipeWritePerm -b {broker} --yes")).await?;
            hold(random).await;
            mqadmin.apply(Action::Reopen, &format!("addWritePerm -b {broker}")).await
        }
    }
}

/// An impatient operator repeats each deletion until the cluster accepts it.
async fn retire(mqadmin: &Mqadmin<'_>, stages: &Stages) -> Result<()> {
    mqadmin.apply(Action::Close, &format!("wipeWritePerm -b {SECOND} --yes")).await?;
    let delete = async |topic| {
        let line = format!("deleteTopic -t {topic} -b {SECOND} --yes");
        mqadmin.attempt(Action::Retire, &line, &[Placement { topic, broker: SECOND }]).await
    };
    repeat(async || delete(PAYMENTS).await).await?;
    // Now only the offline groups block the deletion of this topic.
    delete(ORDERS).await?;
    let line = format!("retireBroker -b {SECOND} --deleteHistory --yes");
    let all = TOPICS.map(|topic| Placement { topic, broker: SECOND });
    let retire_broker = async || mqadmin.attempt(Action::Retire, &line, &all).await;
    retire_broker().await?;
    stages.advance(Stage::Returned);
    repeat(retire_broker).await
}

async fn repeat(attempt: impl AsyncFn() -> Result<Outcome>) -> Result<()> {
    let since = Instant::now();
    loop {
        let outcome = attempt().await?;
        if outcome == Outcome::Ok {
            return Ok(());
        }
        ensure!(since.elapsed() < RETIRE_TIMEOUT, "{SECOND} was not retired: {outcome:?}");
        sleep(RETRY_PAUSE).await;
    }
}
