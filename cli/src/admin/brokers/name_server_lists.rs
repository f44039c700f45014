//! Compares the replicas' lists of NameServers after `updateBrokerConfig` has changed them.
//!
//! A leader checks only its own list. A follower may keep another one, or return to an outdated one.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::node_config::config;
use crate::admin::session::{Session, nodes::Node};

pub(super) const KEY: &str = "namesrv";
/// The time that followers have to apply the change.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// One warning for each broker group whose replicas have different or unknown lists.
pub(super) async fn warnings(session: &Session, nodes: &[Node]) -> Vec<String> {
    let groups = nodes.chunk_by(|one, other| one.broker == other.broker);
    let warnings = join_all(groups.map(|replicas| warning(session, replicas))).await;
    warnings.into_iter().flatten().collect()
}

async fn warning(session: &Session, replicas: &[Node]) -> Option<String> {
    let deadline = Instant::now() + APPLY_TIMEOUT;
    let lists = loop {
        let lists = join_all(replicas.iter().map(|node| list_of(session, node))).await;
        if lists.iter().all(|list| list.is_some() && *list == lists[0]) {
            return None;
        }
        if Instant::now() >= deadline {
            break lists;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };

    let describe = |(node, list): (&Node, Option<BTreeSet<String>>)| match list {
        Some(list) => format!("{} has {}", node.title(), Vec::from_iter(list).join(",")),
        None => format!("{} does not respond", node.title()),
    };
    let described: Vec<_> = replicas.iter().zip(lists).map(describe).collect();
    Some(format!(
        "the replicas may use different NameServers: {}. Unless that is meant, as for a standby, \
         correct their settings and reload them: clients find no leader that registers elsewhere",
        described.join("; ")
    ))
}

async fn list_of(session: &Session, node: &Node) -> Option<BTreeSet<String>> {
    let entries = config(session, node).await.ok()?.entries;
    let entry = entries.into_iter().find(|entry| entry.key == KEY)?;
    Some(entry.value.split(',').map(str::to_owned).collect())
}
