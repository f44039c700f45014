//! Expires messages, keeps the log within its limits, and reports who holds it up.
//!
//! A message that a consumer group waits for is never deleted, unless an operator has given it up
//! (`protection.rs`). So a backlog is kept past its time (`holds.rs`), and can use up the space.
//! `space.rs` then frees what it can, and `refusal.rs` stops the topics with the largest backlogs.

pub mod activity;
pub mod agreement;
mod ballot;
mod evictions;
mod expire;
mod forget;
mod grace;
mod holds;
mod limits;
mod lite;
mod orphans;
mod pressure;
mod preview;
mod preview_deletion;
pub(crate) mod protection;
mod purge;
mod queues;
mod refusal;
mod rejected;
mod relocate;
pub(crate) mod rules;
mod space;
pub mod task;
mod trim;

use std::sync::Arc;

pub use holds::Hold;

use crate::operations::clients::ClientOps;
use crate::operations::messages::MessageOps;
use crate::operations::pull::PullOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct RetentionOps {
    replica: Arc<Replica>,
    messages: Arc<MessageOps>,
    view: View,
    clients: Arc<ClientOps>,
    pull: Arc<PullOps>,
    rejected: rejected::RejectedByTopic,
    dense_segment: relocate::DenseSegment,
    holds: holds::Holds,
    sightings: activity::Sightings,
}

impl RetentionOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        messages: Arc<MessageOps>,
        clients: Arc<ClientOps>,
        pull: Arc<PullOps>,
    ) -> Self {
        Self {
            view: replica.view.clone(),
            replica,
            messages,
            clients,
            pull,
            rejected: rejected::RejectedByTopic::default(),
            dense_segment: relocate::DenseSegment::default(),
            holds: holds::Holds::default(),
            sightings: activity::Sightings::default(),
        }
    }
}
