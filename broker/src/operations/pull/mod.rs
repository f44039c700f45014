//! Pulls, which change no state. Any replica serves those of classic clients; see decision 31.

mod classic;
pub(crate) mod output;
pub(crate) mod request;
pub(crate) mod scan;
mod served;
mod source;
pub(crate) mod task;

pub(crate) use classic::{ClassicPullState, without_records};
pub(crate) use request::{Pulled, Step, pulling_time};

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::handover::HandoverOps;
use crate::operations::messages::MessageOps;
use crate::operations::offsets::OffsetOps;
use crate::operations::quotas::QuotaOps;
use crate::replica::{Replica, View};
use served::Served;

#[derive(Debug)]
pub(crate) struct PullOps {
    replica: Arc<Replica>,
    view: View,
    messages: Arc<MessageOps>,
    catalog: Arc<CatalogOps>,
    quotas: Arc<QuotaOps>,
    clients: Arc<ClientOps>,
    offsets: Arc<OffsetOps>,
    handover: Arc<HandoverOps>,
    served: Served,
}

impl PullOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        messages: Arc<MessageOps>,
        catalog: Arc<CatalogOps>,
        quotas: Arc<QuotaOps>,
        clients: Arc<ClientOps>,
        offsets: Arc<OffsetOps>,
        handover: Arc<HandoverOps>,
    ) -> Self {
        Self {
            served: Served::default(),
            view: replica.view.clone(),
            replica,
            messages,
            catalog,
            quotas,
            clients,
            offsets,
            handover,
        }
    }
}
