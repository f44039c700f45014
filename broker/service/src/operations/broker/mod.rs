//! Assembles the features, and holds the operations that span them.

pub mod cleanup;
mod diagnosis;
mod hidden_queues;
pub mod lanes;
mod remove_topic;
pub mod rollouts;
mod runtime;
mod seen_brokers;
mod stats;

pub use runtime::MACHINE_ID;
pub use seen_brokers::Recorder;

use std::sync::Arc;

use proto::BrokerName;
use raft::{Group, Role};
use tokio::sync::watch;

use crate::machine::Outcome;
use crate::monitoring::Metrics;
use crate::operations::catalog::CatalogOps;
use crate::operations::clients::ClientOps;
use crate::operations::dead_letters::DeadLetterOps;
use crate::operations::delivery::DeliveryOps;
use crate::operations::handover::HandoverOps;
use crate::operations::lanes::LaneOps;
use crate::operations::lite::LiteOps;
use crate::operations::messages::MessageOps;
use crate::operations::offsets::OffsetOps;
use crate::operations::pull::{ConsumerFeatures, PullOps};
use crate::operations::queries::QueryOps;
use crate::operations::quotas::QuotaOps;
use crate::operations::retention::RetentionOps;
use crate::operations::rollouts::RolloutOps;
use crate::operations::send::{self, SendOps};
use crate::operations::tier::TierOps;
use crate::operations::timers::TimerOps;
use crate::operations::traces::TraceOps;
use crate::operations::traffic::TrafficOps;
use crate::operations::transactions::TransactionOps;
use crate::operations::users::UserOps;
use crate::replica::{ReceiveWaiters, Replica, Settings, View};

/// One replica of a broker group: the entry point for all operations.
#[derive(Debug)]
pub struct Broker {
    pub replica: Arc<Replica>,
    pub view: View,
    pub(crate) messages: Arc<MessageOps>,
    pub catalog: Arc<CatalogOps>,
    pub quotas: Arc<QuotaOps>,
    pub users: Arc<UserOps>,
    pub clients: Arc<ClientOps>,
    pub handover: Arc<HandoverOps>,
    pub(crate) rollouts: Arc<RolloutOps>,
    pub(crate) lanes: Arc<LaneOps>,
    pub timers: Arc<TimerOps>,
    pub transactions: Arc<TransactionOps>,
    pub offsets: Arc<OffsetOps>,
    pub pull: Arc<PullOps>,
    pub delivery: Arc<DeliveryOps>,
    pub dead_letters: Arc<DeadLetterOps>,
    pub lite: Arc<LiteOps>,
    pub send: Arc<SendOps>,
    pub retention: Arc<RetentionOps>,
    pub(crate) queries: Arc<QueryOps>,
    pub traces: Arc<TraceOps>,
    pub traffic: Arc<TrafficOps>,
    /// Set if `tier.url` is.
    pub tier: Option<Arc<TierOps>>,
}

impl Broker {
    /// Creates a broker from its dependencies.
    pub fn assemble(
        settings: Settings,
        group: Group<Outcome>,
        view: View,
        waiting: Arc<ReceiveWaiters>,
        metrics: Arc<Metrics>,
    ) -> Arc<Self> {
        let replica = Arc::new(Replica::new(settings, group, view.clone(), waiting, metrics));
        let messages = Arc::new(MessageOps { replica: replica.clone(), view: view.clone() });
        let catalog = Arc::new(CatalogOps { replica: replica.clone(), view: view.clone() });
        let quotas = Arc::new(QuotaOps::new(replica.clone(), catalog.clone()));
        let users = Arc::new(UserOps { replica: replica.clone(), view: view.clone() });
        let clients = Arc::new(ClientOps::new(replica.clone(), messages.clone(), catalog.clone()));
        let rollouts = Arc::new(RolloutOps::new(replica.clone(), clients.clone()));
        let lanes = Arc::new(LaneOps::new(replica.clone(), clients.clone(), rollouts.clone()));
        let handover =
            Arc::new(HandoverOps::new(replica.clone(), clients.clone(), rollouts.clone()));
        let timers = Arc::new(TimerOps {
            replica: replica.clone(),
            view: view.clone(),
            catalog: catalog.clone(),
        });
        let transactions = Arc::new(TransactionOps {
            replica: replica.clone(),
            view: view.clone(),
            messages: messages.clone(),
            clients: clients.clone(),
        });
        let offsets = Arc::new(OffsetOps::new(replica.clone(), catalog.clone(), clients.clone()));
        let features = ConsumerFeatures {
            messages: messages.clone(),
            catalog: catalog.clone(),
            quotas: quotas.clone(),
            clients: clients.clone(),
            offsets: offsets.clone(),
            handover: handover.clone(),
            rollouts: rollouts.clone(),
            lanes: lanes.clone(),
        };
        let pull = Arc::new(PullOps::new(replica.clone(), features.clone()));
        let delivery = Arc::new(DeliveryOps::new(replica.clone(), features));
        let dead_letters = Arc::new(DeadLetterOps {
            replica: replica.clone(),
            view: view.clone(),
            messages: messages.clone(),
            catalog: catalog.clone(),
            clients: clients.clone(),
            delivery: delivery.clone(),
        });
        let lite = Arc::new(LiteOps {
            replica: replica.clone(),
            view: view.clone(),
            clients: clients.clone(),
        });
        let send = Arc::new(SendOps::new(
            replica.clone(),
            send::Features {
                catalog: catalog.clone(),
                quotas: quotas.clone(),
                clients: clients.clone(),
                handover: handover.clone(),
                dead_letters: dead_letters.clone(),
            },
        ));
        let retention = Arc::new(RetentionOps::new(
            replica.clone(),
            messages.clone(),
            clients.clone(),
            pull.clone(),
        ));
        let queries = Arc::new(QueryOps {
            replica: replica.clone(),
            view: view.clone(),
            messages: messages.clone(),
            clients: clients.clone(),
        });
        let traces = Arc::new(TraceOps {
            replica: replica.clone(),
            view: view.clone(),
            messages: messages.clone(),
            queries: queries.clone(),
        });
        let traffic = Arc::new(TrafficOps::new(replica.clone(), messages.clone()));
        Arc::new(Self {
            tier: TierOps::new(replica.clone()).map(Arc::new),
            replica,
            view,
            messages,
            catalog,
            quotas,
            users,
            clients,
            handover,
            rollouts,
            lanes,
            timers,
            transactions,
            offsets,
            pull,
            delivery,
            dead_letters,
            lite,
            send,
            retention,
            queries,
            traces,
            traffic,
        })
    }

    /// The group's name.
    pub fn name(&self) -> &BrokerName {
        self.replica.name()
    }

    /// Watches this node's role.
    pub fn role(&self) -> watch::Receiver<Role> {
        self.replica.role()
    }

    /// The replicated state, as far as this node has applied it.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Wakes long polls so that they move to the new leader, and forgets the leader's state.
    pub fn step_down(&self) {
        self.replica.waiting.wake_all();
        self.replica.readers.wake_all();
        self.view.subscribers().clear();
        self.view.traces().end_leading();
        self.clients.clear();
        self.offsets.clear();
        self.delivery.clear();
        self.handover.clear();
        self.rollouts.clear();
        self.lanes.clear();
        if let Some(tier) = &self.view.tier {
            tier.set_pressure(None);
        }
    }
}
