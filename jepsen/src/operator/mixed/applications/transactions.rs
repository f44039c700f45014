//! An application that sends a half message again after its local transaction has thrown.
//!
//! Like the official clients, it sends a decision only once. A transaction check repairs a lost one.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::client::routed::Routed;
use crate::client::{Rpc, TransactionCheck, listen};
use crate::history::Message;
use crate::history::Resolution::{self, Commit, Rollback};
use crate::operator::history::{Event, Protocol};
use crate::operator::ledger::Entry;
use crate::operator::mixed::draft::{Draft, Kind};
use crate::operator::mixed::producer::Producer;

/// A slow local transaction outlasts the first check.
const SLOW_TRANSACTION: Duration = Duration::from_secs(2);
const HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);
/// Further checks are dropped, and the broker repeats them.
const MAX_QUEUED_CHECKS: usize = 16;

/// The application's database, from which it responds to checks.
#[derive(Default)]
pub(super) struct Decisions {
    /// The acknowledged half messages by their transaction ids. `None` is undecided.
    transactions: RefCell<BTreeMap<(Message, String), Option<Resolution>>>,
    /// The messages whose check may arrive before the response to their send.
    in_flight: RefCell<BTreeSet<Message>>,
}

/// An acknowledged half message.
struct Half {
    draft: Draft,
    transaction: String,
}

impl Decisions {
    async fn begin(
        &self,
        producer: &mut Producer<'_>,
        draft: &Draft,
        decision: Resolution,
    ) -> Result<Half> {
        let draft = Draft { kind: Kind::Half(decision), ..draft.clone() };

        self.in_flight.borrow_mut().insert(draft.id);
        let transaction = producer.send(&draft).await?.transaction;
        self.in_flight.borrow_mut().remove(&draft.id);

        // A local transaction that throws leaves no row, so a check rolls it back from now on. After
        // a hand-over of the key, the next attempt is refused until that has happened.
        let known = (decision == Rollback).then_some(Rollback);
        self.transactions.borrow_mut().entry((draft.id, transaction.clone())).or_insert(known);
        Ok(Half { draft, transaction })
    }

    /// Decides, and leaves it to a check to tell the broker.
    fn decide(&self, half: &Half) {
        let transaction = (half.draft.id, half.transaction.clone());
        self.transactions.borrow_mut().insert(transaction, half.draft.decision());
    }

    async fn end(&self, producer: &mut Producer<'_>, half: &Half) {
        self.decide(half);

        // The application has committed its own work by now, so no error can change its decision.
        let decision = half.draft.decision().expect("it is a half message");
        let _ = producer.end_transaction(&half.draft.message_id, &half.transaction, decision).await;
    }

    fn response(&self, check: &TransactionCheck) -> Option<Resolution> {
        match self.transactions.borrow().get(&(check.tx, check.transaction.clone())) {
            Some(decision) => *decision,
            None if self.in_flight.borrow().contains(&check.tx) => None,
            // The send failed, so the local transaction never ran.
            None => Some(Rollback),
        }
    }
}

pub(super) async fn transact(producer: &mut Producer<'_>, decisions: &Decisions) -> Result<()> {
    // The rollback of the first attempt arrives after the second send.
    let overlapped = producer.draft(Kind::Normal);
    let thrown = decisions.begin(producer, &overlapped, Rollback).await?;
    let retried = decisions.begin(producer, &overlapped, Commit).await?;
    decisions.end(producer, &thrown).await;
    decisions.end(producer, &retried).await;

    // A check rolls the first attempt back, while the second is still open.
    let checked = producer.draft(Kind::Normal);
    decisions.begin(producer, &checked, Rollback).await?;
    let slow = decisions.begin(producer, &checked, Commit).await?;
    sleep(SLOW_TRANSACTION).await;
    decisions.end(producer, &slow).await;

    // Two messages with one key are committed, and a check has to find the first commit.
    let original = producer.draft(Kind::Normal);
    let rebuilt = producer.revise(&original, Kind::Normal);
    decisions.decide(&decisions.begin(producer, &original, Commit).await?);
    let rival = decisions.begin(producer, &rebuilt, Commit).await?;
    decisions.end(producer, &rival).await;

    // A rollback frees the key for another message, which only a check commits.
    let cancelled = producer.draft(Kind::Normal);
    let successor = producer.revise(&cancelled, Kind::Normal);
    let rolled_back = decisions.begin(producer, &cancelled, Rollback).await?;
    decisions.end(producer, &rolled_back).await;
    decisions.decide(&decisions.begin(producer, &successor, Commit).await?);

    // A committed message is sent again. Neither decision may affect it.
    let repeated = producer.draft(Kind::Normal);
    for decision in [Commit, Commit, Rollback] {
        let half = decisions.begin(producer, &repeated, decision).await?;
        decisions.end(producer, &half).await;
    }
    Ok(())
}

/// Responds to the checks of one producer's transactions, until it is dropped.
pub(super) async fn respond_to_checks(
    mut producer: Producer<'_>,
    nameserver: SocketAddr,
    decisions: &Decisions,
) {
    let protocol = producer.protocol;
    let (sender, mut checks) = mpsc::channel(MAX_QUEUED_CHECKS);
    let listening = receive_checks(protocol, nameserver, producer.topic.name, sender);

    let responding = async {
        while let Some(check) = checks.recv().await {
            // The operator resolves its own transactions.
            let is_own = check.tx.sender() == u64::from(producer.number);
            let Some(resolution) = decisions.response(&check).filter(|_| is_own) else { continue };

            let ended = producer.end_transaction(&check.message_id, &check.transaction, resolution);
            if ended.await.is_ok() {
                let entry = Entry::Check { id: check.tx, protocol, resolution };
                producer.history.record(Event::Ledger(entry));
            }
        }
    };
    tokio::join!(listening, responding);
}

async fn receive_checks(
    protocol: Protocol,
    nameserver: SocketAddr,
    topic: &str,
    checks: mpsc::Sender<TransactionCheck>,
) {
    if protocol == Protocol::Grpc {
        return listen(vec![Rpc::new(nameserver)], vec![topic.to_owned()], checks).await;
    }

    let mut client = Routed::with_checks(nameserver, "transaction-checker", checks.clone());
    while !checks.is_closed() {
        // The next heartbeat makes up for one that fails.
        let _ = client.join_producers(topic).await;
        sleep(HEARTBEAT_PAUSE).await;
    }
}
