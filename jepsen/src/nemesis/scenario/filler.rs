//! Unchecked filler messages that make the log purge its oldest segments.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use proto::{admin, v2};

use crate::client::body;
use crate::client::message::normal_message;
use crate::client::rpc::DEADLINE;
use crate::history::Message;
use crate::nemesis::Tools;

/// The smallest retention that the `tight` profile's segment size allows. Nobody consumes the
/// filler, so it must be evicted unread.
pub const RETENTION: [(&str, &str); 2] =
    [("log.retention_bytes", "27MiB"), ("log.expire_unread", "true")];
const TOPIC: &str = "noise";
const SENDER: u32 = u32::MAX - 1;
const BODY: usize = 128 << 10;
/// Messages per request.
const BATCH: u32 = 8;
/// This many requests exceed the retention. Later ones are throttled: the state is flushed at least
/// every 64 MiB of log, and the purge must come first.
const UNTHROTTLED_REQUESTS: u32 = 40;
const THROTTLE: Duration = Duration::from_millis(400);
const TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Sends messages until the leader has purged its log beyond `index`.
pub(super) async fn until_purged(tools: &Tools, index: u64) -> Result<()> {
    let since = Instant::now();
    let config = admin::TopicConfig {
        topic: TOPIC.to_owned(),
        queues: 1,
        permission: v2::Permission::ReadWrite.into(),
        accepts: vec![v2::MessageType::Normal.into()],
    };
    let topic = admin::PutTopicRequest { config: Some(config), ..Default::default() };
    for request in 0.. {
        if TIMEOUT < since.elapsed() {
            bail!("the log was not purged within {TIMEOUT:?}");
        }
        let leader = tools.watch.leader().map(|(leader, _)| leader).context("no leader")?;
        let node = &tools.cluster.nodes[leader];
        if node.status().is_ok_and(|status| index < status.purged) {
            return Ok(());
        }
        let rpc = tools.cluster.rpc(node);
        let first = request * BATCH;
        let batch = (first..first + BATCH).map(|count| Message::new(SENDER, count));
        let batch: Vec<v2::Message> =
            batch.map(|id| normal_message(TOPIC, id, body::of(id, BODY))).collect();
        // A lost message is harmless, but the topic may not exist yet.
        if rpc.send(&batch, DEADLINE).await.is_err() {
            let _ = rpc.signed_admin().put_topic(topic.clone()).await;
            tokio::time::sleep(RETRY_INTERVAL).await;
        } else if UNTHROTTLED_REQUESTS < request {
            tokio::time::sleep(THROTTLE).await;
        }
    }
    Ok(())
}
