//! Connected producers and consumers, as access points report them, and the queue locks of orderly
//! consumers.

pub(crate) mod acks;
mod activity;
mod announce_period;
mod assignment;
pub mod channels;
mod classic;
mod classic_groups;
mod classic_registry;
mod classic_subscriptions;
mod classic_traffic;
mod current_filters;
pub mod filter_cache;
mod index;
mod locks;
mod members;
mod names;
pub mod registry;
pub mod release;
mod released;
pub mod succession;
mod verification;

pub(crate) use channels::SessionId;
pub(crate) use classic::CONSUME_MESSAGE_DIRECTLY;
pub(crate) use classic_registry::{Departure, broadcasts, consumer};
pub(crate) use filter_cache::FilterCache;
pub(crate) use names::Names;
pub(crate) use registry::{CLIENT_TIMEOUT, Client, Conflict, Subscriptions};

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use gateway_core::auth::Authorizer;
use parking_lot::Mutex;

use crate::operations::catalog::CatalogOps;
use crate::operations::messages::MessageOps;
use crate::replica::{Replica, View};
use activity::ConsumerActivity;
use announce_period::AnnouncePeriod;
use channels::ClientChannels;
use classic_registry::ClassicClients;
use classic_traffic::ClassicTraffic;
use current_filters::CurrentFilters;
use registry::Clients;
use released::ReleasedClients;

const LIMIT_WARNING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct ClientOps {
    replica: Arc<Replica>,
    view: View,
    messages: Arc<MessageOps>,
    catalog: Arc<CatalogOps>,
    registry: Mutex<Clients>,
    pub classic: ClassicClients,
    pub(crate) client_channels: ClientChannels,
    pub(crate) activity: ConsumerActivity,
    pub(crate) classic_traffic: ClassicTraffic,
    pub(crate) filters: FilterCache,
    pub(crate) current_filters: CurrentFilters,
    pub(crate) released: ReleasedClients,
    announce_period: Mutex<AnnouncePeriod>,
    last_limit_warning: Mutex<Option<Instant>>,
    /// Set at start-up, unless `auth.mode` is off.
    pub authorizer: OnceLock<Arc<Authorizer>>,
}

impl ClientOps {
    pub(super) fn new(
        replica: Arc<Replica>,
        messages: Arc<MessageOps>,
        catalog: Arc<CatalogOps>,
    ) -> Self {
        Self {
            registry: Mutex::new(Clients::new(replica.settings.clients)),
            classic: ClassicClients::default(),
            client_channels: ClientChannels::default(),
            activity: ConsumerActivity::default(),
            classic_traffic: ClassicTraffic::default(),
            filters: FilterCache::default(),
            current_filters: CurrentFilters::default(),
            released: ReleasedClients::default(),
            announce_period: Mutex::default(),
            last_limit_warning: Mutex::default(),
            authorizer: OnceLock::new(),
            view: replica.view.clone(),
            replica,
            messages,
            catalog,
        }
    }

    /// Logs that a client is over `limits.clients`, at most once in [`LIMIT_WARNING_INTERVAL`].
    pub(crate) fn warn_of_limit(&self) {
        let mut last = self.last_limit_warning.lock();
        if last.is_none_or(|at| at.elapsed() >= LIMIT_WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(
                limit = self.replica.settings.clients,
                "client not registered: limits.clients reached; it gets no transaction checks, and a \
                 classic consumer no queues"
            );
        }
    }

    /// Forgets the state that only a leader keeps.
    pub(super) fn clear(&self) {
        self.classic.clear();
        self.activity.clear();
    }
}
