//! Finds messages by offset, id, key and time, and tracks their consumption.

mod browse;
mod by_key;
mod classic;
mod consumed_at;
mod direct;
mod known_ids;
mod lost;
mod lost_queue;
mod pending;
pub mod query;
mod retries;
mod search;

pub(crate) use browse::{Browse, Content};
pub(crate) use lost::Lost;
pub(crate) use pending::Pending;
pub(crate) use query::{Found, Track};

use std::sync::Arc;

use crate::operations::clients::ClientOps;
use crate::operations::messages::MessageOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub(crate) struct QueryOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) messages: Arc<MessageOps>,
    pub(super) clients: Arc<ClientOps>,
}
