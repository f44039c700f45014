//! The leader's task that opens and closes lanes, and returns their messages to their bases.
//! `operations::lanes` describes the mechanism.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::stream::{FuturesUnordered, StreamExt};
use gateway_core::run_blocking;
use proto::{ConsumerGroup, ErrorChain, QueueId, QueueOffset, Timestamp, Topic, remoting};
use tracing::{info, warn};

use super::Broker;
use crate::machine::dead_letters::{FailureCommand, ResendMessage};
use crate::machine::lanes::{
    ChangeLanes, HastenRetries, Lane, LaneChange, LaneReturn, LaneState, RemoveLane,
};
use crate::machine::{Command, TimerId, Unfinished};
use crate::operations::messages::{Interests, WantedBy};
use crate::replica::{Error, SubscriptionKey};

const INTERVAL: Duration = Duration::from_millis(250);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Maximum messages or retries in one step.
const BATCH_SIZE: usize = 1024;
/// Maximum timers of all topics that one step scans.
const SCANNED_TIMERS: usize = 10_000;
/// A deleted lane refuses its members until it has had none for this long.
const DELETED_LANE_TIME: Duration = Duration::from_hours(1);

/// Runs until dropped. Each lane has its own future, so a slow one delays no other.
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
                let lanes = broker.view.list(
                    |state| state.catalog.lanes.by_name(),
                    |_, lane, _| [lane.clone()],
                );
                for lane in lanes {
                    if followed.insert(lane.clone()) {
                        running.push(Follower::new(&broker, lane).follow());
                    }
                }
            }
        }
    }
}

/// Runs until dropped. It finishes closing lanes, and forgets the periods that all have passed.
pub async fn tidy(broker: Arc<Broker>) {
    loop {
        tokio::time::sleep(RETRY_PAUSE).await;
        broker.lanes.prune();

        let commands = broker.view.list(
            |state| state.catalog.lanes.divisions(),
            |state, base, divisions| {
                let untidy = divisions.keys().filter(|topic| state.needs_tidying(base, **topic));
                Vec::from_iter(untidy.map(|topic| ChangeLanes {
                    base: base.clone(),
                    topic: state.catalog.topics.get(*topic).name().clone(),
                    change: LaneChange::Tidy,
                }))
            },
        );
        for command in commands {
            let command = Command::ChangeLanes(command.into());
            if let Err(error) = broker.replica.administer(&command, deadline()).await {
                warn!(error = %ErrorChain(&error), "failed to tidy the lanes of a topic; will retry");
            }
        }
    }
}

fn deadline() -> Instant {
    Instant::now() + STEP_TIMEOUT
}

/// Follows one lane.
struct Follower<'a> {
    broker: &'a Arc<Broker>,
    lane: ConsumerGroup,
    /// The topics that members had subscribed to in the previous round.
    subscribed: BTreeSet<Topic>,
    /// When the lane last had a member in any topic.
    last_member: Instant,
}

impl<'a> Follower<'a> {
    fn new(broker: &'a Arc<Broker>, lane: ConsumerGroup) -> Self {
        Self { broker, lane, subscribed: BTreeSet::new(), last_member: Instant::now() }
    }

    /// Returns the name once it is no longer a lane's.
    async fn follow(mut self) -> ConsumerGroup {
        let view = &self.broker.view;
        while let Some(settings) = view.read(|state| state.catalog.lanes.get(&self.lane).cloned()) {
            let pause = self.round(&settings).await.unwrap_or_else(|error| {
                warn!(lane = %self.lane, error = %ErrorChain(&error), "failed to advance a lane; will retry");
                RETRY_PAUSE
            });
            tokio::time::sleep(pause).await;
        }
        self.lane
    }

    /// Returns the pause before the next round.
    async fn round(&mut self, settings: &Lane) -> Result<Duration, Error> {
        let Broker { view, lanes, clients, .. } = &**self.broker;
        if !clients.member_ids(&self.lane).is_empty() {
            self.last_member = Instant::now();
        }

        // A topic waits for a second round, by which time an orderly member has locked its queues.
        let earlier = std::mem::replace(&mut self.subscribed, lanes.subscribed_topics(&self.lane));
        for topic in earlier.intersection(&self.subscribed) {
            if view.read(|state| state.is_closed_lane(&self.lane, topic)) {
                self.open(&self.key(topic)).await?;
            }
        }

        let topics = view.read(|state| state.lane_topics(&self.lane));
        let mut pause = INTERVAL;
        for (topic, state) in &topics {
            match state {
                LaneState::Open => self.watch(&self.key(topic), settings).await?,
                LaneState::Closing => {
                    self.return_messages(&self.key(topic)).await?;
                    pause = Duration::from_millis(1);
                }
            }
        }

        if topics.is_empty() {
            self.end_idle(settings).await?;
        }
        Ok(pause)
    }

    fn key(&self, topic: &Topic) -> SubscriptionKey {
        SubscriptionKey { group: self.lane.clone(), topic: topic.clone() }
    }

    fn refusal(&self, topic: &Topic) -> Option<String> {
        let now = self.broker.view.now();
        self.broker.view.read(|state| state.lane_refusal(&self.lane, topic, now))
    }

    async fn open(&self, key: &SubscriptionKey) -> Result<(), Error> {
        let filters = self.broker.lanes.subscribed_filters(key);
        if filters.is_empty() || self.refusal(&key.topic).is_some() {
            return Ok(());
        }
        self.broker.lanes.follow_filters(key, filters, deadline()).await
    }

    async fn watch(&self, key: &SubscriptionKey, settings: &Lane) -> Result<(), Error> {
        let lanes = &self.broker.lanes;
        if let Some(reason) = self.refusal(&key.topic) {
            return lanes.close(key, &reason, deadline()).await;
        }

        let filters = lanes.subscribed_filters(key);
        if !filters.is_empty() {
            return lanes.follow_filters(key, filters, deadline()).await;
        }

        // A new leader must first hear of the members that the access points know.
        self.broker.clients.await_announcements().await?;
        if lanes.subscribed_filters(key).is_empty()
            && lanes.absence(key) >= settings.spec.fallback()
        {
            lanes.close(key, "it has had no member for its fallback time", deadline()).await?;
        }
        Ok(())
    }

    /// Takes one step for each queue with unfinished messages, or else finishes the closing.
    async fn return_messages(&self, key: &SubscriptionKey) -> Result<(), Error> {
        let Broker { view, lanes, .. } = &**self.broker;
        let SubscriptionKey { group: lane, topic } = key;
        let find = |from| view.read(|state| state.unfinished(lane, topic, from, BATCH_SIZE));

        let mut found = find(QueueId(0));
        if found.is_none() {
            lanes.change(key, LaneChange::Tidy, deadline()).await?;
            info!(%lane, %topic, "lane has returned its unfinished messages");
        }
        while let Some((queue, unfinished)) = found {
            let next = unfinished.unread.end;
            let owned = self.owned(topic, queue, unfinished).await?;
            let is_offloaded = |offset: &QueueOffset| {
                view.read(|state| state.offloaded(topic, queue, *offset).is_some())
            };
            let (copied, offsets): (Vec<_>, Vec<_>) = owned.into_iter().partition(is_offloaded);

            // A failure between a copy and the command below repeats that message.
            for &offset in &copied {
                let resend =
                    ResendMessage { group: lane.clone(), topic: topic.clone(), queue, offset };
                self.broker
                    .dead_letters
                    .propose_failure(FailureCommand::Resend(resend), deadline())
                    .await?;
            }
            let step = LaneReturn { lane: lane.clone(), queue, next, offsets, copied };
            lanes.change(key, LaneChange::Return(step), deadline()).await?;

            found = find(QueueId(queue.0 + 1));
        }
        Ok(())
    }

    /// The unfinished messages that are the lane's, ascending.
    async fn owned(
        &self,
        topic: &Topic,
        queue: QueueId,
        Unfinished { mut taken, unread }: Unfinished,
    ) -> Result<Vec<QueueOffset>, Error> {
        let share = self.broker.view.read(|state| state.share(&self.lane, topic));
        let interests = Interests::of_share(share);
        let broker = Arc::clone(self.broker);
        let topic = topic.clone();

        run_blocking(move || {
            for offset in (unread.start.0..unread.end.0).map(QueueOffset) {
                let examine = || match broker.view.queue_entry(&topic, queue, offset)? {
                    Some(entry) => broker.messages.examine(&topic, queue, &entry, &interests),
                    None => Ok(WantedBy::Nobody),
                };
                if broker.view.fetching_blocking(examine)? == WantedBy::Reader {
                    taken.push(offset);
                }
            }
            taken.sort_unstable();
            taken.dedup();
            Ok(taken)
        })
        .await
    }

    /// Returns the retries of a lane that is closed everywhere, and removes it if it was deleted.
    async fn end_idle(&self, settings: &Lane) -> Result<(), Error> {
        let Broker { view, replica, dead_letters, .. } = &**self.broker;
        let lane = &self.lane;

        if view.read(|state| state.lane_retries(lane)) > 0 {
            // A member that has just joined reads them itself.
            if settings.is_deleted || self.subscribed.is_empty() || !view.is_enabled(lane) {
                self.hasten_retries().await?;
                while dead_letters.move_from_retry_topic(lane.clone(), deadline()).await? {}
            }
        } else if settings.is_deleted && self.last_member.elapsed() >= DELETED_LANE_TIME {
            let command = Command::RemoveLane(RemoveLane { lane: lane.clone() });
            replica.administer(&command, deadline()).await?;
        }
        Ok(())
    }

    /// The base must not wait for the back-off that the lane's failures have earned.
    async fn hasten_retries(&self) -> Result<(), Error> {
        let retries = remoting::retry_topic(&self.lane);
        let mut left = self.broker.view.timers_pending_of(&retries);
        let mut next = Some(TimerId { due: Timestamp(0), number: 0 });

        while let Some(from) = next.filter(|_| left > 0) {
            let view = self.broker.view.clone();
            let topic = retries.clone();
            let (_, page) =
                run_blocking(move || view.list_timers(&topic, from, BATCH_SIZE, SCANNED_TIMERS))
                    .await?;
            left = left.saturating_sub(page.timers.len() as u64);
            next = page.next;

            let now = self.broker.view.now();
            let timers = page.timers.iter().map(|pending| pending.timer);
            let timers = Vec::from_iter(timers.filter(|timer| timer.due > now));
            if !timers.is_empty() {
                let command = HastenRetries { group: self.lane.clone(), timers };
                self.broker
                    .replica
                    .administer(&Command::HastenRetries(command), deadline())
                    .await?;
            }
        }
        Ok(())
    }
}
