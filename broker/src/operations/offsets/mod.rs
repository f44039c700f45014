//! Commits, finds and resets consumer offsets.

mod classic;
mod client_reset;
pub(crate) mod commit;
mod deferred;
mod pulled;
mod restore_fence;
mod start;
pub(crate) mod task;

pub(crate) use restore_fence::Protocol;

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::replica::{Replica, View};
use deferred::DeferredCommits;
use pulled::PullOffsets;
use restore_fence::Resumed;

#[derive(Debug)]
pub(crate) struct OffsetOps {
    replica: Arc<Replica>,
    view: View,
    catalog: Arc<CatalogOps>,
    clients: Arc<ClientOps>,
    pub(crate) pulled: PullOffsets,
    deferred_commits: DeferredCommits,
    resumed: Resumed,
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
            resumed: Resumed::default(),
            view: replica.view.clone(),
            replica,
            catalog,
            clients,
        }
    }

    /// Forgets the state that only a leader keeps.
    pub(super) fn clear(&self) {
        self.pulled.clear();
        self.deferred_commits.clear();
    }
}
