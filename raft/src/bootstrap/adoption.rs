//! Adopting a group id, by creating the group, by invitation or by joining.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::raft_rpc as rpc;
use tokio::sync::watch;

use super::decision::DataState;
use super::identity::{Identity, SyncStatus};
use crate::replica::fatal::FatalError;
use crate::replica::local::{self, LocalNode};
use crate::{Error, GroupId, NodeId};

pub(crate) struct Adoption {
    local: Arc<LocalNode>,
    data_dir: PathBuf,
    failure: FatalError,
    /// Serializes adoption, so that two invitations cannot both be accepted.
    deciding: Mutex<()>,
    adopted: watch::Sender<bool>,
}

impl Adoption {
    pub(crate) fn new(local: Arc<LocalNode>, data_dir: PathBuf, failure: FatalError) -> Adoption {
        let adopted = watch::Sender::new(local.group.get().is_some());
        Adoption { local, data_dir, failure, deciding: Mutex::new(()), adopted }
    }

    /// Becomes true once the node belongs to a group.
    pub(crate) fn adopted(&self) -> watch::Receiver<bool> {
        self.adopted.subscribe()
    }

    /// Stores `group` as this node's group, unless it already has one. Durable on return.
    pub(crate) fn adopt(&self, group: GroupId) -> Result<(), Error> {
        let _deciding = self.deciding.lock();
        self.store(group, false)
    }

    /// Like [`Adoption::adopt`], for an existing group that this node joins.
    pub(crate) fn join(&self, group: GroupId) -> Result<(), Error> {
        let _deciding = self.deciding.lock();
        self.store(group, true)
    }

    fn store(&self, group: GroupId, joined: bool) -> Result<(), Error> {
        if self.local.group.get().is_some() {
            return Ok(());
        }
        let broker_name = self.local.broker_name.clone();
        let node = self.local.node;
        Identity { broker_name, group, node, joined, has_log: false, synced: SyncStatus::Always }
            .store(&self.data_dir)?;
        self.local.group.set(group).expect("only set under the lock");
        self.adopted.send_replace(true);
        Ok(())
    }

    /// Handles an invitation. Accepts it if this node is empty and `caller` is the bootstrap
    /// coordinator of the group that both are configured for.
    pub(crate) fn invited(
        &self,
        caller: NodeId,
        from: Option<&rpc::Introduction>,
        group: GroupId,
    ) -> bool {
        let _deciding = self.deciding.lock();
        match self.local.data_state() {
            DataState::Adopted(ours) | DataState::Formed(ours) => return ours == group,
            DataState::Empty => {}
        }
        let is_coordinator = self.local.peers.keys().next() == Some(&caller);
        let same = from.and_then(local::peer_info).is_some_and(|info| {
            info.peers == self.local.peers && info.broker_name == self.local.broker_name
        });
        if !is_coordinator || !same {
            return false;
        }
        match self.store(group, false) {
            Ok(()) => {
                tracing::info!(%group, founder = %caller, "invited into a new group");
                true
            }
            Err(error) => {
                self.failure.report(error);
                false
            }
        }
    }
}
