//! Sends of both protocols and all message types.

mod append;
mod classic;
mod classic_properties;
mod deduplicated;
mod grpc;
mod import;
mod outcome;
mod plain;
mod round;

pub(crate) use classic::Destination;
pub(crate) use outcome::{SendOutcome, StoredSend};
pub(crate) use round::QueueSends;

use std::sync::Arc;

use gateway::capacity::Budget;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::dead_letters::DeadLetterOps;
use crate::operations::handover::HandoverOps;
use crate::operations::quotas::QuotaOps;
use crate::operations::timers::TimerOps;
use crate::operations::transactions::TransactionOps;
use crate::replica::{Replica, View};

#[derive(Debug)]
pub(crate) struct SendOps {
    replica: Arc<Replica>,
    view: View,
    catalog: Arc<CatalogOps>,
    quotas: Arc<QuotaOps>,
    clients: Arc<ClientOps>,
    handover: Arc<HandoverOps>,
    timers: Arc<TimerOps>,
    transactions: Arc<TransactionOps>,
    dead_letters: Arc<DeadLetterOps>,
    pub(crate) send_budget: Arc<Budget>,
}

/// The features that a send calls.
pub(super) struct Features {
    pub(super) catalog: Arc<CatalogOps>,
    pub(super) quotas: Arc<QuotaOps>,
    pub(super) clients: Arc<ClientOps>,
    pub(super) handover: Arc<HandoverOps>,
    pub(super) timers: Arc<TimerOps>,
    pub(super) transactions: Arc<TransactionOps>,
    pub(super) dead_letters: Arc<DeadLetterOps>,
}

impl SendOps {
    pub(super) fn new(replica: Arc<Replica>, features: Features) -> Self {
        let Features { catalog, quotas, clients, handover, timers, transactions, dead_letters } =
            features;
        Self {
            send_budget: Budget::new(replica.settings.send_bytes),
            view: replica.view.clone(),
            replica,
            catalog,
            quotas,
            clients,
            handover,
            timers,
            transactions,
            dead_letters,
        }
    }
}
