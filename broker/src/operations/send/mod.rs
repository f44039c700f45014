//! Sends of both protocols and all message types.

mod append;
mod classic;
mod classic_properties;
mod grpc;
mod import;
mod plain;
mod round;

pub(crate) use classic::Destination;
pub(crate) use round::{QueueSends, SendOutcome};

use std::sync::Arc;

use gateway::capacity::Budget;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::dead_letters::DeadLetterOps;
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
    timers: Arc<TimerOps>,
    transactions: Arc<TransactionOps>,
    dead_letters: Arc<DeadLetterOps>,
    pub(crate) send_budget: Arc<Budget>,
}

impl SendOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        catalog: Arc<CatalogOps>,
        quotas: Arc<QuotaOps>,
        clients: Arc<ClientOps>,
        timers: Arc<TimerOps>,
        transactions: Arc<TransactionOps>,
        dead_letters: Arc<DeadLetterOps>,
    ) -> Self {
        Self {
            send_budget: Budget::new(replica.settings.send_bytes),
            view: replica.view.clone(),
            replica,
            catalog,
            quotas,
            clients,
            timers,
            transactions,
            dead_letters,
        }
    }
}
