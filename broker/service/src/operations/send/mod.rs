//! Sends of both protocols and all message types.
//!
//! `grpc`, `classic` and `import` decode and validate a request, choose its queue, and make a
//! `Submission` of it. From there, every send takes the steps of `sequence`:
//!
//! 1. the limits of disk and memory;
//! 2. deduplication keys (`keys`);
//! 3. quotas;
//! 4. the command (`command`);
//! 5. the log, and a receipt for each message (`proposal`);
//! 6. the events of traced messages (`trace`).
//!
//! A rule that concerns more than one protocol belongs into one of these steps.

mod classic;
mod classic_properties;
mod command;
mod destination;
mod grpc;
mod import;
mod keys;
mod proposal;
mod response;
mod round;
mod send_id;
mod sequence;
mod submission;
mod target;
mod trace;

pub(crate) use destination::Destination;
pub(crate) use import::Imports;
pub(crate) use response::{SendOutcome, StoredSend};
pub(crate) use round::QueueSends;
pub(crate) use sequence::Waiting;

use std::sync::Arc;

use gateway_core::capacity::Budget;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::dead_letters::DeadLetterOps;
use crate::operations::handover::HandoverOps;
use crate::operations::quotas::QuotaOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub struct SendOps {
    replica: Arc<Replica>,
    view: View,
    catalog: Arc<CatalogOps>,
    quotas: Arc<QuotaOps>,
    clients: Arc<ClientOps>,
    handover: Arc<HandoverOps>,
    dead_letters: Arc<DeadLetterOps>,
    pub send_budget: Arc<Budget>,
}

/// The features that a send calls.
pub(super) struct Features {
    pub(super) catalog: Arc<CatalogOps>,
    pub(super) quotas: Arc<QuotaOps>,
    pub(super) clients: Arc<ClientOps>,
    pub(super) handover: Arc<HandoverOps>,
    pub(super) dead_letters: Arc<DeadLetterOps>,
}

impl SendOps {
    pub(super) fn new(replica: Arc<Replica>, features: Features) -> Self {
        let Features { catalog, quotas, clients, handover, dead_letters } = features;
        Self {
            send_budget: Budget::new(replica.settings.send_bytes),
            view: replica.view.clone(),
            replica,
            catalog,
            quotas,
            clients,
            handover,
            dead_letters,
        }
    }
}
