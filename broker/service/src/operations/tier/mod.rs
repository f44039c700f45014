//! The leader's work for tiered storage: uploads, offloads, deletions and operators' commands.

mod admin;
mod build;
mod delete;
mod offload;
mod plan;
pub(crate) mod status;
pub mod task;
mod upload;

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::machine::Command;
use crate::replica::{Error, Replica, View};
use crate::tier::Tier;

const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(10);
/// Topics, and objects of one topic, that are transferred at a time.
const CONCURRENT_TOPICS: usize = 16;
const CONCURRENT_OBJECTS: usize = 4;
/// Maximum objects of a topic in one round, so that a backlog does not hold up other topics.
const OBJECTS_PER_ROUND: usize = 32;

#[derive(Debug)]
pub struct TierOps {
    replica: Arc<Replica>,
    view: View,
    tier: Arc<Tier>,
    just_read_back: offload::JustReadBack,
}

impl TierOps {
    /// `None` without `tier.url`.
    pub(super) fn new(replica: Arc<Replica>) -> Option<Self> {
        Some(Self {
            tier: replica.view.tier.clone()?,
            view: replica.view.clone(),
            just_read_back: offload::JustReadBack::default(),
            replica,
        })
    }

    /// False if the command is stale, as after an expiry or the deletion of its topic.
    async fn commit(&self, command: Command) -> Result<bool, Error> {
        match self.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await {
            Ok(_) => Ok(true),
            Err(Error::Rejected(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}
