//! Pops and their deliveries: receive, acknowledge, renew and release.

pub mod in_flight;
mod plan;
pub mod pop;
pub mod tasks;

pub(crate) use in_flight::unconfirmed::{DeliveryBatch, Outgoing, ResponseOutcome};
pub(crate) use pop::durations::{invisible_duration, polling_time};
pub(crate) use pop::receive::Delivery;

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::handover::HandoverOps;
use crate::operations::lanes::LaneOps;
use crate::operations::messages::MessageOps;
use crate::operations::offsets::OffsetOps;
use crate::operations::pull::ConsumerFeatures;
use crate::operations::quotas::QuotaOps;
use crate::operations::rollouts::RolloutOps;
use crate::replica::{Replica, View};
use in_flight::ack_merger::AckMerger;
use in_flight::attempts::LastAttempts;
use in_flight::cutoffs::ConfirmationCutoffs;
use in_flight::receipts::Receipts;
use in_flight::unconfirmed::UnconfirmedDeliveries;
use parking_lot::Mutex;
use plan::message_groups::MessageGroupCache;
use plan::redeliveries::Sweeps;
use pop::pace::Paces;
use pop::reservations::Reservations;

#[derive(Debug)]
pub struct DeliveryOps {
    replica: Arc<Replica>,
    view: View,
    messages: Arc<MessageOps>,
    catalog: Arc<CatalogOps>,
    quotas: Arc<QuotaOps>,
    clients: Arc<ClientOps>,
    offsets: Arc<OffsetOps>,
    handover: Arc<HandoverOps>,
    rollouts: Arc<RolloutOps>,
    lanes: Arc<LaneOps>,
    pub(super) reservations: Reservations,
    pub(super) sweeps: Sweeps,
    pub(super) paces: Paces,
    /// Cached message groups of FIFO messages that await delivery.
    blocks: MessageGroupCache,
    ack_merger: Arc<AckMerger>,
    receipts: Mutex<Receipts>,
    last_attempts: Mutex<LastAttempts>,
    confirmation_cutoffs: Mutex<ConfirmationCutoffs>,
    unconfirmed: Mutex<UnconfirmedDeliveries>,
}

impl DeliveryOps {
    pub(super) fn new(replica: Arc<Replica>, features: ConsumerFeatures) -> Self {
        let ConsumerFeatures {
            messages,
            catalog,
            quotas,
            clients,
            offsets,
            handover,
            rollouts,
            lanes,
        } = features;
        Self {
            reservations: Reservations::default(),
            sweeps: Sweeps::default(),
            paces: Paces::default(),
            blocks: MessageGroupCache::default(),
            ack_merger: Arc::default(),
            receipts: Mutex::default(),
            last_attempts: Mutex::default(),
            confirmation_cutoffs: Mutex::default(),
            unconfirmed: Mutex::new(UnconfirmedDeliveries::new(MAX_UNCONFIRMED_RESPONSES)),
            view: replica.view.clone(),
            replica,
            messages,
            catalog,
            quotas,
            clients,
            offsets,
            handover,
            rollouts,
            lanes,
        }
    }

    /// Forgets the state that only a leader keeps.
    pub(super) fn clear(&self) {
        self.reservations.clear();
        self.sweeps.clear();
        self.clear_unconfirmed();
        *self.last_attempts() = LastAttempts::default();
    }
}

/// Maximum responses with messages that no access point has confirmed yet. Each takes about 40
/// bytes per message.
const MAX_UNCONFIRMED_RESPONSES: usize = 32_768;
