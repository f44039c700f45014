//! Compares this node's committed entries with those of each member. Log ids alone do not show a
//! divergence, because a replica that has forgotten its vote lets two leaders have one term.

use std::collections::BTreeSet;
use std::time::Duration;

use commitlog::position::LogIndex;
use futures::future::join_all;
use proto::standby::epoch_of;
use tokio::time::{Instant, timeout};

use super::shared::Shared;
use crate::NodeId;
use crate::log::divergence::fingerprint;
use crate::network::convert::to_group_id;
use crate::network::hello::hello_with_entry;

/// Members are compared this often, and when they connect.
const INTERVAL: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(shared: Shared) {
    let mut changed = shared.presence.changed();
    let mut compared = BTreeSet::new();
    let mut since = Instant::now();
    loop {
        changed.mark_unchanged();
        let members = shared.local.members().borrow().clone();
        if !members.is_empty() {
            shared.local.divergence.retain(|peer| members.contains_key(peer));
        }
        if since.elapsed() >= INTERVAL {
            compared = BTreeSet::new();
            since = Instant::now();
        }
        let connected: BTreeSet<_> =
            members.into_keys().filter(|peer| shared.presence.is_alive(*peer)).collect();
        let due: Vec<_> =
            connected.difference(&compared).map(|peer| compare(&shared, *peer)).collect();
        join_all(due).await;
        compared = connected;
        drop(timeout(INTERVAL, changed.changed()).await);
    }
}

/// `None` if nothing is learned: the peer does not respond, or a log is purged too far.
async fn compare(shared: &Shared, peer: NodeId) -> Option<()> {
    let local = &shared.local;
    let link = shared.links.latest(peer)?;
    let applied = local.marks().applied?;
    let request = hello_with_entry(&link, local, &shared.credentials, Some(applied));
    let reply = timeout(REQUEST_TIMEOUT, request).await.ok()?.ok()?;
    let is_peer = reply.from.node_id == peer.0
        && to_group_id(&reply.from.group_id).as_ref() == local.group.get();
    let theirs = reply.entry.filter(|_| is_peer)?;
    let index = LogIndex(theirs.index);
    let ours = fingerprint(shared.reader.get()?.clone(), index).await?;
    if ours == theirs {
        local.divergence.retain(|other| *other != peer);
    } else if epoch_of(ours.term) == epoch_of(theirs.term) {
        // Between epochs, a failover has parted the logs on purpose.
        local.divergence.report(peer, index);
    }
    Some(())
}
