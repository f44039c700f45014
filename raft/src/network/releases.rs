//! Refuses peers of a release that is too old.
//!
//! A node exchanges votes, entries and snapshots only with a peer whose latest introduction has at
//! least [`MIN_PEER_LEVEL`]. A leader raises its group to that level at once, which would stop an
//! older follower. To both sides the other looks unreachable, so the majority goes on.
//!
//! Only `Hello`, `Invite` and `Join` carry the level. Peers send `Hello` whenever they connect, so
//! other calls seldom find it unknown. Then a caller asks first, and a receiver waits briefly.
//!
//! A node that is itself below that level refuses nobody. That is how tests pose as an old release.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use proto::raft_rpc as rpc;
use proto::wire::{MIN_PEER_LEVEL, MIN_PEER_RELEASE, Mismatch};
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Status;

use super::convert::to_group_id;
use crate::{Config, GroupId, NodeId};

/// How long a call waits for its sender's `Hello`. A peer tries to connect every 100 ms.
const INTRODUCTION_TIMEOUT: Duration = Duration::from_millis(500);

/// Why this node and a peer cannot work together.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Incompatibility {
    #[error(transparent)]
    Wire(Mismatch),
    #[error(
        "the node at {address} runs a release older than {MIN_PEER_RELEASE} (feature level \
         {level}); stop all older nodes of the broker group and start them with the new release, \
         or upgrade every node to {MIN_PEER_RELEASE} first"
    )]
    TooOld { address: String, level: u32 },
}

/// The result of checking each peer's latest introduction.
#[derive(Debug)]
pub(crate) struct Releases {
    is_enforced: bool,
    broker_name: String,
    group: Arc<OnceLock<GroupId>>,
    peers: watch::Sender<BTreeMap<NodeId, Result<(), Incompatibility>>>,
}

impl Releases {
    pub(crate) fn new(config: &Config, group: Arc<OnceLock<GroupId>>) -> Releases {
        Releases {
            is_enforced: config.feature_level >= MIN_PEER_LEVEL,
            broker_name: config.broker_name.clone(),
            group,
            peers: watch::Sender::default(),
        }
    }

    pub(crate) fn accepts_level(&self, level: u32) -> bool {
        !self.is_enforced || level >= MIN_PEER_LEVEL
    }

    /// Records an authenticated introduction, and refuses it if its release is too old.
    pub(crate) fn check(&self, from: &rpc::Introduction) -> Result<(), Status> {
        let peer = NodeId(from.node_id);
        let level = from.feature_level.max(1);
        let verdict = if self.accepts_level(level) {
            Ok(())
        } else {
            Err(Incompatibility::TooOld { address: from.raft_addr.clone(), level })
        };

        if !self.is_foreign(from) {
            self.peers.send_if_modified(|peers| {
                let is_new = peers.insert(peer, verdict.clone()).as_ref() != Some(&verdict);
                if is_new && let Err(reason) = &verdict {
                    tracing::warn!(%peer, %reason, "refusing a peer");
                }
                is_new
            });
        }
        verdict.map_err(|reason| refusal(peer, &reason))
    }

    /// A node of another group says nothing about the member that has the same id.
    fn is_foreign(&self, from: &rpc::Introduction) -> bool {
        let groups = self.group.get().zip(to_group_id(&from.group_id));
        from.broker_name != self.broker_name || groups.is_some_and(|(ours, theirs)| *ours != theirs)
    }

    /// Whether `peer` can be called without asking for its level first.
    pub(super) fn is_accepted(&self, peer: NodeId) -> bool {
        let is_known = || matches!(self.peers.borrow().get(&peer), Some(Ok(())));
        !self.is_enforced || (peer != NodeId::UNASSIGNED && is_known())
    }

    pub(super) fn is_refused(&self, peer: NodeId) -> bool {
        matches!(self.peers.borrow().get(&peer), Some(Err(_)))
    }

    /// Admits a call that carries no introduction.
    pub(crate) async fn admit(&self, caller: NodeId) -> Result<(), Status> {
        if self.is_accepted(caller) {
            return Ok(());
        }

        let mut peers = self.peers.subscribe();
        let introduced = peers.wait_for(|peers| peers.contains_key(&caller));
        match timeout(INTRODUCTION_TIMEOUT, introduced).await {
            Ok(Ok(peers)) => peers[&caller].clone().map_err(|reason| refusal(caller, &reason)),
            _ => Err(Status::unavailable("the caller has not introduced itself yet")),
        }
    }

    /// The refused peers, by ascending id.
    pub(crate) fn refused(&self) -> Vec<(NodeId, Incompatibility)> {
        let peers = self.peers.borrow();
        peers.iter().filter_map(|(peer, verdict)| Some((*peer, verdict.clone().err()?))).collect()
    }

    /// Stops naming a refused peer once its process has ended.
    pub(super) fn forget_refused(&self, peer: NodeId) {
        self.peers.send_if_modified(|peers| {
            matches!(peers.get(&peer), Some(Err(_))) && peers.remove(&peer).is_some()
        });
    }
}

/// `UNAVAILABLE` makes a caller of any release back off and retry.
fn refusal(peer: NodeId, reason: &Incompatibility) -> Status {
    match peer {
        NodeId::UNASSIGNED => Status::unavailable(reason.to_string()),
        peer => Status::unavailable(format!("node {peer} is refused: {reason}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn releases() -> Releases {
        Releases::new(&Config::new(NodeId(1), "broker-a", BTreeMap::new(), "", ""), Arc::default())
    }

    fn introduction(broker_name: &str, feature_level: u32) -> rpc::Introduction {
        let broker_name = broker_name.to_owned();
        rpc::Introduction { node_id: PEER.0, broker_name, feature_level, ..Default::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_waits_for_its_senders_introduction() {
        let releases = releases();
        assert!(releases.admit(PEER).await.is_err());
        assert_eq!(releases.refused(), [], "silence is no evidence of an old release");

        let introduce = async {
            tokio::time::sleep(INTRODUCTION_TIMEOUT / 2).await;
            releases.check(&introduction("broker-a", MIN_PEER_LEVEL))
        };
        tokio::try_join!(releases.admit(PEER), introduce).unwrap();
    }

    #[test]
    fn the_latest_introduction_from_the_own_group_counts() {
        let releases = releases();
        releases.check(&introduction("broker-a", MIN_PEER_LEVEL)).unwrap();
        releases.check(&introduction("broker-b", MIN_PEER_LEVEL - 1)).unwrap_err();
        assert!(releases.is_accepted(PEER));

        releases.check(&introduction("broker-a", MIN_PEER_LEVEL - 1)).unwrap_err();
        assert!(releases.is_refused(PEER));
    }
}
