//! State shared by all nodes of a simulation.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::deliveries::Deliveries;
use crate::journal::Journal;
use crate::ledger::Ledger;
use crate::machines::Machines;
use crate::name_servers::NameServers;
use crate::plan::Plan;
use crate::platform::Cuts;
use crate::recorder::Recorder;
use crate::replicas::Replicas;

#[derive(Debug, Clone)]
pub(crate) struct World {
    pub(crate) plan: Arc<Plan>,
    pub(crate) journal: Journal,
    pub(crate) recorder: Recorder,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) deliveries: Arc<Deliveries>,
    /// The deliveries of the FIFO consumer group.
    pub(crate) ordered: Arc<Deliveries>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) cuts: Arc<Cuts>,
    pub(crate) machines: Machines,
    pub(crate) name_servers: NameServers,
    /// Set when clients stop sending and only consume.
    pub(crate) closing: Arc<AtomicBool>,
    /// Set when consumers stop too.
    pub(crate) quiet: Arc<AtomicBool>,
}

impl World {
    /// The consumer groups that have consumers.
    pub(crate) fn consuming(&self) -> impl Iterator<Item = &Deliveries> {
        let ordered = self.plan.all_message_types.then_some(&*self.ordered);
        [&*self.deliveries].into_iter().chain(ordered)
    }
}
