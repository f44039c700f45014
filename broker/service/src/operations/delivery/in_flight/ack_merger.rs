//! Merges concurrent acknowledgements: official clients make one call for each message. A
//! subscription has one merged command in flight, and the calls that arrive meanwhile form the next.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use proto::limits::ACK_ENTRIES;
use raft::Group;
use tokio::{sync::oneshot, time::timeout_at};

use crate::machine::{Ack, AckOutcome, Command, Handle, Outcome};
use crate::operations::delivery::DeliveryOps;
use crate::replica::propose::propose;
use crate::replica::{Error, SubscriptionKey, proposal_deadline, unexpected};
use crate::settings::fault::Fault;

/// A subscription has an entry while a task proposes for it.
#[derive(Debug, Default)]
pub(crate) struct AckMerger(Mutex<HashMap<SubscriptionKey, Vec<PendingAck>>>);

#[derive(Debug)]
struct PendingAck {
    handle: Handle,
    deadline: Instant,
    reply: oneshot::Sender<Result<AckOutcome, Error>>,
}

impl DeliveryOps {
    /// Proposes the handles, and returns the outcome of each.
    pub(super) async fn propose_acks(
        &self,
        subscription: &SubscriptionKey,
        handles: Vec<Handle>,
        deadline: Instant,
    ) -> Result<Vec<AckOutcome>, Error> {
        if let [handle] = handles[..] {
            let (reply, outcome) = oneshot::channel();
            if self.merge_ack(subscription, PendingAck { handle, deadline, reply }) {
                let outcome = timeout_at(proposal_deadline(deadline).into(), outcome).await;
                return Ok(vec![outcome.ok().and_then(Result::ok).ok_or(Error::Unknown)??]);
            }
        }
        Box::pin(propose_one(
            &self.replica.group,
            &self.replica.settings.fault,
            subscription,
            handles,
            deadline,
        ))
        .await
    }

    /// False if the next command is full.
    fn merge_ack(&self, subscription: &SubscriptionKey, ack: PendingAck) -> bool {
        match self.ack_merger.lock().entry(subscription.clone()) {
            Entry::Occupied(next) if next.get().len() >= ACK_ENTRIES => return false,
            Entry::Occupied(next) => next.into_mut().push(ack),
            Entry::Vacant(idle) => {
                idle.insert(vec![ack]);
                let group = self.replica.group.clone();
                let fault = self.replica.settings.fault.clone();
                tokio::spawn(Arc::clone(&self.ack_merger).run(group, fault, subscription.clone()));
            }
        }
        true
    }
}

impl AckMerger {
    fn lock(&self) -> MutexGuard<'_, HashMap<SubscriptionKey, Vec<PendingAck>>> {
        self.0.lock()
    }

    async fn run(
        self: Arc<Self>,
        group: Group<Outcome>,
        fault: Fault,
        subscription: SubscriptionKey,
    ) {
        loop {
            let acks = self.take(&subscription);
            let Some(deadline) = acks.iter().map(|ack| ack.deadline).max() else { return };
            let handles = acks.iter().map(|ack| ack.handle).collect();
            let outcomes = propose_one(&group, &fault, &subscription, handles, deadline).await;
            for (at, ack) in acks.into_iter().enumerate() {
                // The caller may have stopped waiting.
                let _ = ack.reply.send(outcomes.as_ref().map(|all| all[at]).map_err(Error::clone));
            }
        }
    }

    /// The calls for the next command. Without any, the subscription's entry is removed.
    fn take(&self, subscription: &SubscriptionKey) -> Vec<PendingAck> {
        let mut pending = self.lock();
        let acks = pending.get_mut(subscription).map(std::mem::take).unwrap_or_default();
        if acks.is_empty() {
            pending.remove(subscription);
        }
        acks
    }
}

async fn propose_one(
    raft: &Group<Outcome>,
    fault: &Fault,
    subscription: &SubscriptionKey,
    handles: Vec<Handle>,
    deadline: Instant,
) -> Result<Vec<AckOutcome>, Error> {
    let SubscriptionKey { group, topic } = subscription.clone();
    let parts = Command::Ack(Ack { group, topic, handles }).encode();
    match propose(raft, fault, parts, deadline).await? {
        Outcome::Acked(outcomes) => Ok(outcomes),
        other => unexpected(&other),
    }
}
