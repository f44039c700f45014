//! One broker group of a cluster: its replicas and its leader.

use std::sync::Arc;

use crate::eventually;
use crate::node::Node;
use crate::status::{self, Status};
use crate::timeouts::{CATCH_UP, ELECTION};

/// A broker group.
#[derive(Debug)]
pub struct BrokerGroup {
    pub name: String,
    pub nodes: Vec<Arc<Node>>,
    /// Its `--raft-peers`.
    pub peers: String,
}

impl BrokerGroup {
    /// The current leader and its status.
    ///
    /// # Panics
    /// When there is none in time.
    pub async fn leader(&self) -> (Arc<Node>, Status) {
        self.leader_after(0).await
    }

    /// A leader of a later term than `term`.
    ///
    /// # Panics
    /// When there is none in time.
    pub async fn leader_after(&self, term: u64) -> (Arc<Node>, Status) {
        let condition = format!("{} has a leader after term {term}", self.name);
        eventually(&condition, ELECTION, async || {
            let mut statuses = Vec::new();
            let mut report = String::new();
            for node in &self.nodes {
                let status = node.status().await;
                report.push_str(&match &status {
                    Ok(status) => format!("{status}; "),
                    Err(error) => format!("{node:?}: {error:#}; "),
                });
                statuses.push(status.ok());
            }
            let leader = status::leader(&statuses).filter(|(_, status)| status.term > term);
            let (index, status) = leader.ok_or(report)?;
            Ok((Arc::clone(&self.nodes[index]), status.clone()))
        })
        .await
    }

    /// The running replicas other than the leader.
    pub async fn followers(&self) -> Vec<Arc<Node>> {
        let (leader, _) = self.leader().await;
        self.nodes.iter().filter(|n| n.id != leader.id && n.is_active()).cloned().collect()
    }

    /// SIGKILL for every replica.
    pub fn kill(&self) {
        self.nodes.iter().for_each(|node| node.kill());
    }

    /// Starts every replica.
    pub fn start(&self) {
        self.nodes.iter().for_each(|node| node.start());
    }

    /// Waits until every running replica has purged its log down to `bytes`.
    ///
    /// # Panics
    /// If one does not in time.
    pub async fn logs_shrink_to(&self, bytes: u64) {
        for node in self.nodes.iter().filter(|node| node.is_active()) {
            eventually(&format!("{node:?} purges its log"), CATCH_UP, async || {
                let metric = async |name| node.metric(name).await.map_err(|e| format!("{e:#}"));
                let start = metric("raftmq_log_start_offset").await?;
                let size = metric("raftmq_log_end_offset").await? - start;
                if size <= bytes as f64 { Ok(()) } else { Err(format!("{size} bytes")) }
            })
            .await;
        }
    }

    /// Waits until all running replicas have applied everything that the leader committed, and
    /// checks that their states are equal. Nothing to do while none runs.
    ///
    /// # Panics
    /// If they do not catch up in time, or differ.
    pub async fn replicas_agree(&self) {
        if !self.nodes.iter().any(|node| node.is_active()) {
            return;
        }
        let condition = format!("the replicas of {} converge", self.name);
        eventually(&condition, CATCH_UP, async || {
            let mut seen: Vec<(u64, u64, String)> = Vec::new();
            for node in self.nodes.iter().filter(|n| n.is_active()) {
                let (applied, digest) =
                    node.digest().await.map_err(|e| format!("{node:?}: {e:#}"))?;
                seen.push((node.id, applied, digest));
            }
            let (Some(low), Some(high)) =
                (seen.iter().map(|s| s.1).min(), seen.iter().map(|s| s.1).max())
            else {
                return Err("no replica is running".to_owned());
            };
            if low != high {
                return Err(format!("applied {seen:?}"));
            }
            // At the same index, the digests must be equal.
            assert!(
                seen.iter().all(|s| s.2 == seen[0].2),
                "replicas that applied {low} differ: {seen:?}"
            );
            Ok(())
        })
        .await;
    }
}
