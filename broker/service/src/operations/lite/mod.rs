//! The attributes and subscriptions of lite topics.

mod subscribe;
pub mod task;

use std::sync::Arc;

use crate::operations::clients::ClientOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct LiteOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) clients: Arc<ClientOps>,
}
