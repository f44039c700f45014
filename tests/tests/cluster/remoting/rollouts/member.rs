//! A classic push consumer, of the topic or of its retries.

use std::net::SocketAddr;

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use crate::remoting::messages::{Record, records};
use crate::remoting::subscriptions::{push_pull, subscribe};
use crate::remoting::{GROUP, TOPIC, commit, open_served};

pub(super) const RETRY_TOPIC: &str = "%RETRY%billing";

pub(super) struct Member {
    pub(super) connection: Connection,
    pub(super) topic: &'static str,
    pub(super) offset: u64,
    pub(super) version: u64,
}

impl Member {
    pub(super) async fn join(cluster: &Cluster, name: &str, tags: &str) -> Self {
        let followers = cluster.followers().await;
        let node = followers.first().unwrap_or(&cluster.nodes[0]);
        Self::join_at(node.addresses.client, name, tags).await
    }

    pub(super) async fn join_at(broker: SocketAddr, name: &str, tags: &str) -> Self {
        let mut connection = open_served(broker).await;
        connection.ok(subscribe(name, tags, 1)).await;
        Self { connection, topic: TOPIC, offset: 0, version: 1 }
    }

    pub(super) async fn resubscribe(&mut self, name: &str, tags: &str) {
        self.version += 1;
        self.connection.ok(subscribe(name, tags, self.version)).await;
    }

    pub(super) async fn pull_records(&mut self) -> Vec<Record> {
        let mut pull =
            push_pull(self.offset, self.version).with("topic", self.topic).with("sysFlag", 0);
        if self.topic == RETRY_TOPIC {
            pull = pull.with("sysFlag", 4).with("subscription", "*");
        }

        let response = self.connection.call(pull).await;
        self.offset = response.fields["nextBeginOffset"].parse().expect("an offset");
        self.connection.ok(commit(self.offset).with("topic", self.topic)).await;
        records(response.body)
    }

    pub(super) async fn pull(&mut self) -> String {
        let records = self.pull_records().await;
        let bodies: Vec<_> =
            records.iter().map(|record| String::from_utf8_lossy(&record.body)).collect();
        bodies.join(" ")
    }

    pub(super) async fn next_batch(&mut self) -> String {
        eventually("messages arrive", DRAIN, async || {
            Some(self.pull().await).filter(|bodies| !bodies.is_empty()).ok_or_else(String::new)
        })
        .await
    }

    pub(super) async fn leave(mut self) {
        self.connection.ok(Frame::new(35).with("consumerGroup", GROUP)).await;
    }
}
