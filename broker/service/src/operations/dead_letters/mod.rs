//! Dead letters, their redrive, and the retries of classic consumers.

mod dead_letter;
mod move_retries;
mod offloaded;
pub(crate) mod redrive;
mod resend;
mod retry;
pub(crate) mod skip_retries;
pub mod task;

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::delivery::DeliveryOps;
use crate::operations::messages::MessageOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct DeadLetterOps {
    pub(super) replica: Arc<Replica>,
    pub(super) view: View,
    pub(super) messages: Arc<MessageOps>,
    pub(super) catalog: Arc<CatalogOps>,
    pub(super) clients: Arc<ClientOps>,
    pub(super) delivery: Arc<DeliveryOps>,
}
