//! Commits, finds and resets consumer offsets.

mod classic;
mod client_reset;
pub mod commit;
mod deferred;
mod fence;
mod pulled;
mod reset;
mod start;
pub mod task;

pub(crate) use fence::{Doubt, Fenced, TOOLS_GROUP};

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::replica::{Replica, View};
use deferred::DeferredCommits;
use fence::Fence;
use pulled::PullOffsets;

#[derive(Debug)]
pub struct OffsetOps {
    replica: Arc<Replica>,
    view: View,
    catalog: Arc<CatalogOps>,
    clients: Arc<ClientOps>,
    pub(crate) pulled: PullOffsets,
    deferred_commits: DeferredCommits,
    fence: Fence,
}

impl OffsetOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        catalog: Arc<CatalogOps>,
        clients: Arc<ClientOps>,
    ) -> Self {
        Self {
            pulled: PullOffsets::default(),
            deferred_commits: DeferredCommits::default(),
            fence: Fence::default(),
            view: replica.view.clone(),
            replica,
            catalog,
            clients,
        }
    }

    /// Forgets the state that only a leader keeps.
    pub(super) fn clear(&self) {
        self.pulled.clear();
        self.fence.lookups.clear();
        self.deferred_commits.clear();
    }
}
