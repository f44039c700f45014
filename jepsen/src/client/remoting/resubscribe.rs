//! A poll whose subscription changes while its pull waits.

use std::net::SocketAddr;
use std::time::Duration;

use proto::remoting::Frame;
use serde_json::json;

use super::{HEARTBEAT, MAX_OFFSET, MAY_SUSPEND, PULL, PULL_NOT_FOUND, Remoting, number};
use crate::client::Failure;
use crate::history::Key;

const PULL_RETRY_IMMEDIATELY: i32 = 20;
const WAIT_MS: u64 = 100;
/// Time for the pull to begin its wait. Either order is legal.
const HEAD_START: Duration = Duration::from_millis(2);

impl Remoting {
    /// Pulls from the end of a queue with a tag that no message has, and subscribes to all messages
    /// meanwhile. Returns where a push consumer would continue: beyond `end` only if the broker
    /// skipped a message that was stored after the change.
    pub(super) async fn resubscribe(
        &mut self,
        at: SocketAddr,
        key: Key,
        end: u64,
    ) -> Result<u64, Failure> {
        self.subscriptions += 2;
        let group = format!("changing-{}", self.number);
        let version = self.subscriptions;
        let connection = self.connections.get(at).await?;
        let subscribe = |tags: &str, version: u64| {
            let to =
                json!({ "topic": self.queue(key).topic, "subString": tags, "subVersion": version });
            let consumer = json!({ "groupName": group, "subscriptionDataSet": [to] });
            let body = json!({ "clientID": self.id, "consumerDataSet": [consumer] });
            connection.call(Frame::new(HEARTBEAT).with_body(body.to_string()), &[])
        };
        subscribe("none", version).await?;
        let pull = self
            .on_queue(PULL, key)
            .with("consumerGroup", &group)
            .with("queueOffset", end)
            .with("maxMsgNums", 1)
            .with("sysFlag", MAY_SUSPEND)
            .with("suspendTimeoutMillis", WAIT_MS)
            .with("expressionType", "TAG")
            .with("subVersion", version);
        let change = async {
            tokio::time::sleep(HEAD_START).await;
            subscribe("*", version + 1).await?;
            number(&connection.call(self.on_queue(MAX_OFFSET, key), &[]).await?, "offset")
        };
        let pull = connection.call(pull, &[PULL_NOT_FOUND, PULL_RETRY_IMMEDIATELY]);
        let (response, end_after_change) = tokio::join!(pull, change);
        let next = number(&response?, "nextBeginOffset")?;
        Ok(if next > end_after_change? { next } else { end })
    }
}
