//! Checks that replicas can follow the region that goes on, before they discard their data.

use anyhow::{Context as _, Result, bail};
use futures::future::join_all;
use proto::admin::BrokerStatsRequest;
use tokio::time::timeout;

use super::groups::{Replica, STATUS_TIMEOUT};
use crate::admin::session::{Session, nodes::Node};
use crate::failure::Failure;
use crate::terminal;

/// Only warns of a replica whose levels cannot be read.
pub(super) async fn check(session: &Session, replicas: &[&Replica]) -> Result<()> {
    let compared = join_all(replicas.iter().map(|replica| levels(session, replica))).await;

    let mut too_old = Vec::new();
    for (replica, levels) in replicas.iter().zip(compared) {
        let Node { broker, address, .. } = &replica.node;
        match levels {
            Ok((supported, needed)) if supported < needed => too_old.push(format!(
                "{broker} is at feature level {needed}, and its replica at {address} supports only {supported}"
            )),
            Ok(_) => {}
            Err(error) => terminal::warn(&format!(
                "it is unknown whether the release at {address} can follow {broker}: {error:#}"
            )),
        }
    }

    if !too_old.is_empty() {
        bail!(Failure::Rejected(format!(
            "nothing was changed. {}. Upgrade these replicas first; they keep their data",
            too_old.join(". ")
        )));
    }
    Ok(())
}

/// The highest feature level that the replica supports, and that of the leader that it is to follow.
async fn levels(session: &Session, replica: &Replica) -> Result<(u32, u32)> {
    let supported = replica.status.replica.as_ref().map_or(0, |own| own.supported_level);

    // The first status may be from before the leader was in reach.
    let current = Replica::reach(session, replica.node.clone()).await?;
    let view = current.status.view.unwrap_or_default();
    let leader = view.active.iter().find(|member| member.node_id == view.leader_id);
    let leader = leader.context("it knows no leader")?;
    let leader = Node::at(&replica.node.broker, leader.node_id, &leader.client_address);

    let needed = runtime_value(session, &leader, "featureLevel").await?.parse()?;
    Ok((supported, needed))
}

async fn runtime_value(session: &Session, node: &Node, key: &str) -> Result<String> {
    let read = async {
        let direct = node.session(session).await?;
        let stats = direct.partial(BrokerStatsRequest {});
        anyhow::Ok(stats.await?)
    };
    let stats = timeout(STATUS_TIMEOUT, read).await;
    let stats = stats.with_context(|| format!("{} does not respond", node.address))??;
    Failure::of(stats.error)?;

    let entry = stats.runtime.into_iter().find(|entry| entry.key == key);
    Ok(entry.with_context(|| format!("{} reports no {key}", node.address))?.value)
}
