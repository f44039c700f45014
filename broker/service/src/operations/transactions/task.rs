//! The leader task that sends transaction checks when they are due.
//!
//! The senders of half messages take turns, a batch each, so the backlog of one does not delay
//! another. If no producer is connected, nothing is recorded, and the task tries again later.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use commitlog::Bug;
use futures::{StreamExt, stream::FuturesUnordered};
use proto::ErrorChain;
use proto::{ClientId, Timestamp, Topic, remoting::producer_group};
use tracing::debug;

use super::{TransactionOps, check::CheckFailure};
use crate::machine::{Sender, Transaction};
use crate::replica::Error;

/// Maximum transactions in one turn of a sender.
const BATCH_SIZE: usize = 256;
/// Maximum senders that are checked at a time.
const MAX_CONCURRENT: usize = 8;
/// Backoff for producers that are unreachable; they may reconnect soon.
const UNREACHABLE_BACKOFF: Duration = Duration::from_secs(2);
/// Backoff for a topic without producers, where only age can change anything. A new producer ends
/// it at once.
const NO_PRODUCER_BACKOFF: Duration = Duration::from_secs(60);
/// Delay before retrying after a failed proposal.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
/// How long a new leader's checks wait for the voters' limits. Without them it parks nothing.
const LIMITS_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends checks until dropped.
pub async fn run(ops: Arc<TransactionOps>) {
    if Bug::B34.is_injected() && !ops.view.first_checks().is_empty() {
        return;
    }
    drop(tokio::time::timeout(LIMITS_TIMEOUT, ops.replica.confirmed_limits()).await);

    let view = &ops.view;
    let alarm = ops.view.check_alarm();
    let mut backoffs = Backoffs::default();
    let mut busy = HashSet::new();
    let mut turns = FuturesUnordered::new();
    loop {
        alarm.arm();
        backoffs.expire(&ops, Instant::now());
        let mut senders = view.first_checks();
        senders.retain(|(sender, _)| !busy.contains(sender) && !backoffs.holds(sender));
        let now = view.now();
        let next = senders.iter().map(|(_, at)| *at).filter(|at| *at > now).min();
        senders.retain(|(_, at)| *at <= now);
        senders.sort_by_cached_key(|(sender, at)| {
            (!ops.clients.registry().is_producer(&sender.client), *at)
        });

        let mut has_waited = false;
        for (sender, _) in senders {
            if turns.len() == MAX_CONCURRENT
                && let Some((done, failure)) = turns.next().await
            {
                busy.remove(&done);
                backoffs.note(&done, failure);
                has_waited = true;
            }
            if !backoffs.holds(&sender) {
                busy.insert(sender.clone());
                turns.push(turn(&ops, sender));
            }
        }
        if has_waited {
            tokio::task::yield_now().await;
            continue;
        }
        tokio::select! {
            biased;
            Some((done, failure)) = turns.next() => {
                busy.remove(&done);
                backoffs.note(&done, failure);
            }
            () = alarm.sleep(next.into_iter().chain(backoffs.first_end(now)).min(), now) => {}
        }
    }
}

async fn turn(ops: &TransactionOps, sender: Sender) -> (Sender, Option<CheckFailure>) {
    let result = check_batch(ops, &sender).await;
    if let Err(error) = &result {
        debug!(error = %ErrorChain(&error), "checks not recorded");
        tokio::time::sleep(FAILURE_PAUSE).await;
    }
    (sender, result.ok().flatten())
}

async fn check_batch(ops: &TransactionOps, sender: &Sender) -> Result<Option<CheckFailure>, Error> {
    let now = ops.view.now();
    let due = ops.view.read(|state| state.checks_due_of(sender, now, BATCH_SIZE));
    let limits = ops.replica.limits();
    let settings = limits.transactions();
    let is_exhausted = |orphan: &Transaction| {
        limits.is_confirmed()
            && (orphan.checks >= settings.check_max || now.since(orphan.born) >= settings.max_age)
    };
    let (exhausted, open): (Vec<_>, Vec<_>) = due.into_iter().partition(is_exhausted);
    if !exhausted.is_empty() {
        ops.park(&exhausted).await?;
    }
    Ok(ops.check_transactions(open).await?.unheard.into_values().next())
}

/// The producers that get a sender's checks: its classic producer group, or any gRPC producer of
/// the topic.
type Recipients = (Topic, Option<ClientId>);

fn recipients(sender: &Sender) -> Recipients {
    let Sender { topic, client } = sender;
    (topic.clone(), producer_group(client).map(|_| client.clone()))
}

/// The recipients that could not be reached, with the time of the next attempt.
#[derive(Debug, Default)]
struct Backoffs(HashMap<Recipients, (CheckFailure, Instant)>);

impl Backoffs {
    fn holds(&self, sender: &Sender) -> bool {
        self.0.contains_key(&recipients(sender))
    }

    fn note(&mut self, sender: &Sender, failure: Option<CheckFailure>) {
        let Some(failure) = failure else { return };
        let backoff = match failure {
            CheckFailure::Nobody => NO_PRODUCER_BACKOFF,
            CheckFailure::Deaf => UNREACHABLE_BACKOFF,
        };
        self.0.insert(recipients(sender), (failure, Instant::now() + backoff));
    }

    /// Ends the backoffs that are over, or whose topic has its first producer.
    fn expire(&mut self, ops: &TransactionOps, now: Instant) {
        self.0.retain(|(topic, _), (why, until)| {
            let appeared = *why == CheckFailure::Nobody && !ops.producers(topic).is_empty();
            now < *until && !appeared
        });
    }

    /// The log time at which the first backoff ends, given the current log time `now`.
    fn first_end(&self, now: Timestamp) -> Option<Timestamp> {
        let first = self.0.values().map(|(_, until)| *until).min()?;
        Some(now.plus(first.saturating_duration_since(Instant::now())))
    }
}
