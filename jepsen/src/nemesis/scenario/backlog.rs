//! A backlog that outlives its retention time at the head of the log, while short-lived traffic
//! behind it leaves gaps.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use proto::{admin, v2};

use super::scene::{Scene, TIMEOUT};
use crate::client::body;
use crate::client::message::normal_message;
use crate::client::rpc::{DEADLINE, Rpc};
use crate::db::Member;
use crate::history::Message;
use crate::nemesis::Class;

/// Dead segments are released at once only above this limit. It holds the backlog and the clients'
/// messages, so none of their sends is refused. The traffic must expire without a grace period.
pub const BACKLOG_SETTINGS: [(&str, &str); 2] =
    [("log.retention_bytes", "90MiB"), ("log.retention_grace", "0s")];
const BACKLOG: &str = "backlog";
const TRAFFIC: &str = "short-lived";
/// It stores a position in the backlog, and never consumes.
const GROUP: &str = "backlog-absent";
const RETENTION_MS: u64 = 1_000;
const SENDER: u32 = u32::MAX - 2;
const BODY: usize = 128 << 10;
/// Messages per request.
const BATCH: u32 = 8;
/// The backlog fills two segments of the `tight` profile.
const MESSAGES: u32 = 18 * BATCH;
/// How long traffic is sent before the scenario gives up on a gap.
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(100);

pub(super) async fn outlives_traffic(scene: &mut Scene) -> Result<bool> {
    let tools = scene.tools.clone();
    let nodes = &tools.cluster.nodes;
    let queue = leave_backlog(scene).await?;

    // A follower misses the first gap, and gets it with a snapshot.
    let (others, ..) = scene.roles().await?;
    let lagging = others[0];
    let last_index = nodes[lagging].status()?.last;
    let away = scene.inject(Class::Kill, &[lagging]).await?;
    send_until_gap(scene, last_index).await?;
    scene.heal(away).await?;
    let have_gaps = scene.wait_for(|| nodes.iter().all(has_gap)).await;

    let all: Vec<usize> = (0..nodes.len()).collect();
    let power = scene.inject(Class::PowerAll, &all).await?;
    scene.run_clients(100).await;
    scene.heal(power).await?;
    scene.wait_until_ready().await?;

    let leads = scene.make_leader(lagging).await;
    read_backlog(scene, &queue).await?;
    Ok(have_gaps && leads)
}

/// Repeats `request` at the leader until it succeeds.
async fn retry<T, F: Future<Output = Result<T>>>(
    scene: &Scene,
    request: impl Fn(Rpc) -> F,
) -> Result<T> {
    let since = Instant::now();
    loop {
        let (leader, _) = scene.leader().await?;
        match request(scene.tools.cluster.rpc(&scene.tools.cluster.nodes[leader])).await {
            Err(_) if since.elapsed() < TIMEOUT => tokio::time::sleep(PAUSE).await,
            result => return result,
        }
    }
}

fn check(error: Option<admin::Error>) -> Result<()> {
    error.map_or(Ok(()), |error| bail!("{}", error.message))
}

async fn create_topic(rpc: Rpc, topic: &str) -> Result<()> {
    let config = admin::TopicConfig {
        topic: topic.to_owned(),
        queues: 1,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Normal.into()],
    };
    let request = admin::PutTopicRequest { config: Some(config), ..Default::default() };
    check(rpc.signed_admin().put_topic(request).await?.into_inner().error)?;

    let retention_ms = Some(RETENTION_MS);
    let change = admin::TopicSpec { topic: topic.to_owned(), retention_ms, ..Default::default() };
    alter(&rpc, change.into()).await
}

async fn alter(rpc: &Rpc, request: admin::AlterSpecRequest) -> Result<()> {
    check(rpc.signed_admin().alter_spec(request).await?.into_inner().error)
}

async fn store_position(rpc: Rpc) -> Result<v2::MessageQueue> {
    let change =
        admin::GroupSpec { group: GROUP.to_owned(), max_attempts: Some(1), ..Default::default() };
    alter(&rpc, change.into()).await?;

    let queue = rpc.query_route(BACKLOG).await?.pop().context("the backlog has no queue")?;
    rpc.update_offset(GROUP, &queue, 0).await?;
    Ok(queue)
}

async fn send(rpc: Rpc, topic: &str, counts: Range<u32>) -> Result<()> {
    let ids = counts.map(|count| Message::new(SENDER, count));
    let batch: Vec<_> = ids.map(|id| normal_message(topic, id, body::of(id, BODY))).collect();
    rpc.send(&batch, DEADLINE).await?;
    Ok(())
}

async fn leave_backlog(scene: &Scene) -> Result<v2::MessageQueue> {
    for topic in [BACKLOG, TRAFFIC] {
        retry(scene, |rpc| create_topic(rpc, topic)).await?;
    }
    let queue = retry(scene, store_position).await?;

    for first in (0..MESSAGES / BATCH).map(|request| request * BATCH) {
        retry(scene, |rpc| send(rpc, BACKLOG, first..first + BATCH)).await?;
    }
    Ok(queue)
}

/// Sends until the leader's log has a gap, and is purged beyond `index`.
async fn send_until_gap(scene: &Scene, index: u64) -> Result<()> {
    let since = Instant::now();
    let mut first = MESSAGES;
    loop {
        let leader = &scene.tools.cluster.nodes[scene.leader().await?.0];
        if has_gap(leader) && leader.status().is_ok_and(|status| index < status.purged) {
            return Ok(());
        }
        ensure!(since.elapsed() < TRAFFIC_TIMEOUT, "the log has no gap after {TRAFFIC_TIMEOUT:?}");

        let sent = retry(scene, |rpc| send(rpc, TRAFFIC, first..first + BATCH)).await;
        sent.context("the backlog keeps another topic from sending")?;
        first += BATCH;
        tokio::time::sleep(PAUSE).await;
    }
}

fn has_gap(node: &Member) -> bool {
    let Ok(disk) = node.disk() else { return false };
    let Ok(files) = std::fs::read_dir(disk.data().join("raft/log")) else { return false };
    files.flatten().any(|file| file.path().extension().is_some_and(|suffix| suffix == "gap"))
}

/// Fails unless the queue holds every message of the backlog, intact and in order.
async fn read_backlog(scene: &Scene, queue: &v2::MessageQueue) -> Result<()> {
    let mut offset = 0;
    let mut count = 0;
    while count < MESSAGES {
        let pull = async move |rpc: Rpc| Ok(rpc.pull(GROUP, queue, offset, Duration::ZERO).await?);
        let (messages, next) = retry(scene, |rpc| pull(rpc)).await.context("read the backlog")?;
        ensure!(!messages.is_empty(), "the backlog ends after {count} of {MESSAGES} messages");

        for message in messages {
            let id = body::message(&message.body).context("the backlog has a corrupt body")?;
            // A repeated request may have been stored twice.
            let expected = Message::new(SENDER, count);
            ensure!(id.0 <= expected.0, "message {count} of the backlog is lost");
            count += u32::from(id == expected);
        }
        offset = next;
    }
    Ok(())
}
