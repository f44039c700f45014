//! The leader's task that ends rollouts, and resends the messages that were set aside.
//! `operations::rollouts` describes the mechanism.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use gateway_core::run_blocking;
use proto::ErrorChain;
use proto::{Filter, QueueId, QueueOffset, TagFilter, Topic, remoting};

use super::Broker;
use crate::machine::SendBack;
use crate::machine::base::trace::Kind;
use crate::machine::dead_letters::{FailureCommand, ResendMessage};
use crate::machine::rollouts::SetAsideAction;
use crate::operations::messages::{Interests, WantedBy};
use crate::replica::error::store;
use crate::replica::{Error, SubscriptionKey};

const INTERVAL: Duration = Duration::from_millis(500);
/// The members must have agreed for this long. It lets the old ones' queues find their new owners.
const AGREEMENT_TIME: Duration = Duration::from_secs(3);
/// Before a rollout has ended, a pass is repeated at most this often.
const PASS_INTERVAL: Duration = Duration::from_secs(15);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum messages that are examined and resent in one step.
const BATCH_SIZE: usize = 256;
/// Maximum commands in flight that may carry a copy of their message.
const CONCURRENT_COPIES: usize = 16;

/// What the members of a consumer group agree on.
#[derive(Debug, PartialEq)]
struct Agreement {
    filter: Filter,
    /// No other filter is recorded any more, so the messages that this one rejects are skipped.
    is_final: bool,
}

/// One walk over a subscription's messages, under one agreement.
struct Pass {
    agreement: Agreement,
    begins: Instant,
    /// It ends where the queues ended at first, so it never meets a message that it has resent.
    remaining: Vec<(QueueId, Range<QueueOffset>)>,
    resent: usize,
    skipped: usize,
}

/// Runs until dropped. Each subscription has its own future, so a slow one delays no other.
pub async fn run(broker: Arc<Broker>) {
    let mut followed = HashSet::new();
    let mut running = FuturesUnordered::new();
    let mut ticks = tokio::time::interval(INTERVAL);
    loop {
        tokio::select! {
            Some(ended) = running.next() => {
                followed.remove(&ended);
            }
            _ = ticks.tick() => {
                for key in broker.rollouts.subscriptions() {
                    if followed.insert(key.clone()) {
                        running.push(follow(&broker, key));
                    }
                }
            }
        }
    }
}

/// Returns the key once the subscription has no rollout.
async fn follow(broker: &Arc<Broker>, key: SubscriptionKey) -> SubscriptionKey {
    let SubscriptionKey { group, topic } = &key;
    let mut pass = None;
    loop {
        let pause = step(broker, &key, &mut pass).await.unwrap_or_else(|error| {
            tracing::warn!(%group, %topic, error = %ErrorChain(&error), "failed to advance a rollout; will retry");
            STEP_TIMEOUT
        });

        if broker.view.read(|state| state.rollout(group, topic).is_none()) {
            return key;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Returns the pause before the next step.
async fn step(
    broker: &Arc<Broker>,
    key: &SubscriptionKey,
    current: &mut Option<Pass>,
) -> Result<Duration, Error> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    broker.rollouts.update_filters(key, deadline).await?;

    let agreement = agreement(broker, key);
    current.take_if(|pass| Some(&pass.agreement) != agreement.as_ref());
    let Some(agreement) = agreement else { return Ok(INTERVAL) };
    let pass = current.get_or_insert_with(|| Pass::new(broker, key, agreement));
    if Instant::now() < pass.begins {
        return Ok(INTERVAL);
    }

    if let Some((queue, offsets)) = pass.next_batch(broker, key) {
        pass.settle(broker, key, queue, offsets, deadline).await?;
        if pass.next_batch(broker, key).is_some() {
            return Ok(Duration::ZERO);
        }
        pass.log(key);
    }

    // A late request, or a member without a heartbeat, may still set a message aside.
    current.take_if(|pass| pass.agreement.is_final || pass.begins.elapsed() >= PASS_INTERVAL);
    Ok(INTERVAL)
}

/// `None` if the members disagree, or if there are none.
fn agreement(broker: &Broker, key: &SubscriptionKey) -> Option<Agreement> {
    let is_final = broker.rollouts.recorded(key).is_none();

    // Classic retries are not filtered. But data of release 0.1.4 may have some set aside.
    if key.topic == remoting::retry_topic(&key.group) {
        return Some(Agreement { filter: Filter::Tags(TagFilter::ALL), is_final });
    }

    let [filter] = broker.rollouts.present_filters(key).try_into().ok()?;
    Some(Agreement { filter, is_final })
}

impl Pass {
    fn new(broker: &Broker, key: &SubscriptionKey, agreement: Agreement) -> Self {
        let queues = broker.view.queue_ends(&key.topic).into_iter();
        Self {
            agreement,
            begins: Instant::now() + AGREEMENT_TIME,
            remaining: queues.map(|(queue, first, end)| (queue, first..end)).collect(),
            resent: 0,
            skipped: 0,
        }
    }

    fn next_batch(
        &mut self,
        broker: &Broker,
        key: &SubscriptionKey,
    ) -> Option<(QueueId, Vec<QueueOffset>)> {
        loop {
            let (queue, range) = self.remaining.last()?;
            let offsets: Vec<QueueOffset> = broker.view.read(|state| {
                let set_aside = state.set_aside(&key.group, &key.topic, *queue).into_iter();
                let offsets = set_aside.flat_map(|offsets| offsets.iter_from(range.start));
                offsets.take_while(|offset| *offset < range.end).take(BATCH_SIZE).collect()
            });

            if !offsets.is_empty() {
                return Some((*queue, offsets));
            }
            self.remaining.pop();
        }
    }

    /// Resends the wanted messages of a batch, skips the others if the rollout has ended, and moves on.
    async fn settle(
        &mut self,
        broker: &Arc<Broker>,
        key: &SubscriptionKey,
        queue: QueueId,
        offsets: Vec<QueueOffset>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let next = offsets.last().expect("a batch is not empty").next();
        let (wanted, unwanted) = self.partition(broker, &key.topic, queue, offsets).await?;

        resend(broker, key, queue, &wanted, deadline).await?;
        self.resent += wanted.len();

        if self.agreement.is_final {
            let action = SetAsideAction::Remove;
            broker.rollouts.update_set_aside(key, queue, action, &unwanted, deadline).await?;
            broker.rollouts.trace(key, Kind::Filtered, queue, &unwanted);
            self.skipped += unwanted.len();
        }

        let (_, range) = self.remaining.last_mut().expect("the batch is from this queue");
        range.start = next;
        Ok(())
    }

    /// Splits messages into those that the members want, and the others.
    async fn partition(
        &self,
        broker: &Arc<Broker>,
        topic: &Topic,
        queue: QueueId,
        offsets: Vec<QueueOffset>,
    ) -> Result<(Vec<QueueOffset>, Vec<QueueOffset>), Error> {
        let interests = Interests::new(Some(&self.agreement.filter), None);
        let broker = Arc::clone(broker);
        let topic = topic.clone();

        run_blocking(move || {
            let mut wanted = Vec::new();
            let mut unwanted = Vec::new();
            for offset in offsets {
                let examine = || match broker.view.queue_entry(&topic, queue, offset)? {
                    Some(entry) => broker.messages.examine(&topic, queue, &entry, &interests),
                    None => Ok(WantedBy::Nobody),
                };
                match broker.view.fetching_blocking(examine)? {
                    WantedBy::Reader => wanted.push(offset),
                    WantedBy::OtherMember | WantedBy::Nobody => unwanted.push(offset),
                }
            }
            Ok((wanted, unwanted))
        })
        .await
    }

    fn log(&self, key: &SubscriptionKey) {
        let SubscriptionKey { group, topic } = key;
        if self.resent > 0 {
            tracing::info!(%group, %topic, count = self.resent, "messages of a rollout resent");
        }
        if self.skipped > 0 {
            tracing::warn!(
                %group, %topic, count = self.skipped,
                "messages of a rollout skipped: no member has their filter any more; an offset \
                 reset brings them back"
            );
        }
    }
}

async fn resend(
    broker: &Broker,
    key: &SubscriptionKey,
    queue: QueueId,
    offsets: &[QueueOffset],
    deadline: Instant,
) -> Result<(), Error> {
    let mut plain = Vec::new();
    let mut separate = Vec::new();
    for &offset in offsets {
        match separate_command(broker, key, queue, offset)? {
            Some(command) => separate.push((offset, command)),
            None => plain.push(offset),
        }
    }

    // A failure between these two commands repeats the message.
    for chunk in separate.chunks(CONCURRENT_COPIES) {
        let mut resends = Vec::new();
        for (offset, command) in chunk.iter().cloned() {
            resends.push(async move {
                let deadline = Instant::now() + STEP_TIMEOUT;
                broker.dead_letters.propose_failure(command, deadline).await?;
                let action = SetAsideAction::Remove;
                broker.rollouts.update_set_aside(key, queue, action, &[offset], deadline).await
            });
        }
        try_join_all(resends).await?;
    }
    broker.rollouts.update_set_aside(key, queue, SetAsideAction::Resend, &plain, deadline).await
}

/// A classic retry needs its own command to keep its count, and an offloaded message to carry a copy.
fn separate_command(
    broker: &Broker,
    key: &SubscriptionKey,
    queue: QueueId,
    offset: QueueOffset,
) -> Result<Option<FailureCommand>, Error> {
    let SubscriptionKey { group, topic } = key.clone();

    if remoting::retrying_group(&topic).as_ref() == Some(&group) {
        let record = broker.view.read(|state| state.retry_record(&topic, queue, offset));
        if let Ok(Some(retry)) = record.map_err(|error| store(&error))? {
            let delay_ms = Some(0);
            let key_hashes = Vec::new();
            let command =
                SendBack { group, topic, queue, offset, delay_ms, retry, dedupe: None, key_hashes };
            return Ok(Some(FailureCommand::SendBack(command)));
        }
    }

    let is_offloaded = broker.view.read(|state| state.offloaded(&topic, queue, offset).is_some());
    Ok(is_offloaded.then_some(FailureCommand::Resend(ResendMessage {
        group,
        topic,
        queue,
        offset,
    })))
}
