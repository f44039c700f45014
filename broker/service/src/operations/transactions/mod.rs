//! Sends half messages, ends transactions, and checks those that their producer left open.

pub mod check;
pub mod end;
pub mod task;
mod trace;

pub(crate) use end::ListedTransaction;

use std::sync::Arc;

use crate::operations::clients::ClientOps;
use crate::operations::messages::MessageOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct TransactionOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) messages: Arc<MessageOps>,
    pub(super) clients: Arc<ClientOps>,
}
