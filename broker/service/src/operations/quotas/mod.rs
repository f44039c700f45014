//! Rate limits of topics, consumer groups, clients and users. The state stores them; the leader
//! enforces them.

mod admin;
mod buckets;
mod enforce;
mod targets;

pub(crate) use buckets::Load;

use std::sync::Arc;

use crate::operations::catalog::CatalogOps;
use crate::replica::{Replica, View};
use buckets::Buckets;

#[derive(Debug)]
pub struct QuotaOps {
    replica: Arc<Replica>,
    view: View,
    catalog: Arc<CatalogOps>,
    /// Each direction has its own buckets, or the debt of a user's sends would starve its consumers.
    sends: Buckets,
    deliveries: Buckets,
}

impl QuotaOps {
    pub(super) fn new(replica: Arc<Replica>, catalog: Arc<CatalogOps>) -> Self {
        Self {
            sends: Buckets::default(),
            deliveries: Buckets::default(),
            view: replica.view.clone(),
            replica,
            catalog,
        }
    }
}
