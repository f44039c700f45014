//! Expires messages, and relocates the rest of old segments so that their files can be deleted.

mod evictions;
mod expire;
mod grace;
mod limits;
mod lite;
mod orphans;
mod pressure;
mod preview;
mod purge;
mod relocate;
pub(crate) mod rules;
pub(crate) mod task;

use std::sync::Arc;

use crate::operations::clients::ClientOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub(crate) struct RetentionOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) clients: Arc<ClientOps>,
}
