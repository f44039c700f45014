//! Expires messages, and relocates the rest of old segments so that their files can be deleted.

pub mod agreement;
mod ballot;
mod evictions;
mod expire;
mod grace;
mod limits;
mod lite;
mod orphans;
mod pressure;
mod preview;
mod preview_deletion;
mod purge;
pub(crate) mod relocate;
pub(crate) mod rules;
pub mod task;

use std::sync::Arc;

use crate::operations::clients::ClientOps;
use crate::operations::messages::MessageOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct RetentionOps {
    pub(super) replica: Arc<Replica>,
    pub(super) messages: Arc<MessageOps>,
    pub(super) dense_segment: relocate::DenseSegment,
    pub(super) view: View,
    pub(super) clients: Arc<ClientOps>,
}
