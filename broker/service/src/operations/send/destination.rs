//! Finds the queue of a classic send, which its producer has chosen from a route that may be old.

use std::time::Instant;

use proto::v2::MessageType;
use proto::{Queue, QueueId, Topic, remoting};

use super::SendOps;
use super::target::Target;
use crate::machine::{Rejection, State, TopicConfig};
use crate::operations::catalog::{AUTO_CREATED_VERSION, CLASSIC_QUEUES};
use crate::replica::{Error, LiteError, PlacementError};

/// The prefix of RocketMQ's light message queues.
const LMQ_PREFIX: &str = "%LMQ%";

/// A queue that takes sends, and the settings of its topic.
pub(crate) struct Destination {
    pub(crate) queue: Queue,
    pub(super) target: Target,
}

impl SendOps {
    /// Like [`Self::destination`], but waits for a topic that this node does not know. If
    /// `create_queues` is not 0, a missing topic is created with at most so many queues.
    pub(crate) async fn find_destination(
        &self,
        queue: &Queue,
        create_queues: u32,
        deadline: Instant,
    ) -> Result<Destination, Error> {
        let topic = &queue.topic;
        self.check_classic_topic(topic)?;
        // As in RocketMQ, tools probe a broker through the topic that has its name.
        let is_probe = topic.as_str() == self.replica.name().as_str();
        let create =
            if is_probe { 1 } else { create_queues.min(self.catalog.auto_create_queues()) };
        self.clients.classic_traffic.sent();
        if remoting::retrying_group(topic).is_some() {
            self.dead_letters.ensure_retry_topic(topic, deadline).await?;
        } else if create > 0
            && !topic.is_dead_letters()
            && self.catalog.look_up_topic(topic, deadline).await?.is_none()
        {
            self.catalog.create_on_use(topic, create, deadline).await?;
        }
        self.catalog.existing_topic(topic, deadline).await?;
        self.destination(queue)
    }

    /// Where the sends to a physical queue go, by this node's current state.
    pub(crate) fn destination(&self, queue: &Queue) -> Result<Destination, Error> {
        let topic = &queue.topic;
        self.check_classic_topic(topic)?;
        let mut target = self.target(topic)?;
        target.check_writable()?;

        let config = &mut target.config;
        if let Some(history) = &target.history {
            let is_placed_by_key =
                history.deduplication().is_some_and(|settings| !settings.keeps_queue);
            if history.has_moved_away() || is_placed_by_key && config.queues == 0 {
                return Err(PlacementError::Elsewhere.into());
            }
            if history.is_arriving() {
                return Err(PlacementError::Unconfirmed.into());
            }
        }
        if config.accepts == [MessageType::Lite] {
            return Err(LiteError::LiteTopic(topic.clone()).into());
        }

        let queue = if queue.id.0 < config.queues {
            queue.clone()
        } else if config.version == AUTO_CREATED_VERSION && queue.id.0 < CLASSIC_QUEUES {
            // The route of a future topic has all those queues, and a producer may create fewer.
            Queue { topic: topic.clone(), id: QueueId(queue.id.0 % config.queues.max(1)) }
        } else {
            self.queue_for_stale_route(queue, config)?
        };
        Ok(Destination { queue, target })
    }

    /// Whether every send to the destination must ask other broker groups for its key.
    pub(crate) fn always_waits(&self, destination: &Destination) -> bool {
        let target = &destination.target;
        let (Some(history), Some(settings)) = (&target.history, target.deduplication()) else {
            return false;
        };

        settings.keeps_queue && self.handover.may_be_elsewhere(history, None)
    }

    fn check_classic_topic(&self, topic: &Topic) -> Result<(), Error> {
        if topic.as_str().starts_with(LMQ_PREFIX) {
            return Err(Error::Unsupported("LMQ (a topic that starts with %LMQ%)"));
        }
        // Routes list a retry queue on every broker group, also on one that was just retired.
        if remoting::retrying_group(topic).is_some() && self.view.read(State::has_lost_all_topics) {
            return Err(Error::NotWritable(topic.clone()));
        }
        Ok(())
    }

    /// Redirects a send to a closed queue: it stays there while the queue is still read, and
    /// otherwise goes to one that is. For a topic that is closed here, `config` gets the last write
    /// count, which priorities need.
    fn queue_for_stale_route(
        &self,
        queue: &Queue,
        config: &mut TopicConfig,
    ) -> Result<Queue, Error> {
        let topic = queue.topic.clone();
        let now = self.view.now();
        let found = self.view.read(|state| {
            state.topic(&topic).map(|known| (known.accepting(now), known.queue_config()))
        });
        let (accepting, queues) = found.ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
        if queue.id.0 >= accepting {
            // Producers try another broker after this error.
            let was_closed = queue.id.0 < queues.counts.read.max(queues.last_write);
            return if was_closed { Err(Error::NotWritable(topic)) } else { Ok(queue.clone()) };
        }
        if config.queues == 0 {
            config.queues = queues.last_write.min(accepting);
        }
        Ok(Queue { topic, id: QueueId(queue.id.0 % queues.counts.read.max(1)) })
    }

    /// Lets the producer try another broker, if its send failed for want of a queue that is being added.
    pub(super) fn retryable_if_routed(&self, queue: &Queue, error: Error) -> Error {
        match error {
            Error::Rejected(Rejection::QueueNotFound { .. }) if self.is_routed(queue) => {
                Error::QueueBeingAdded(queue.clone())
            }
            other => other,
        }
    }

    /// Whether routes give this broker group the queue. They do as soon as any broker group has the
    /// change that adds it.
    fn is_routed(&self, queue: &Queue) -> bool {
        let route = self.handover.peers.get().and_then(|peers| peers.route(&queue.topic));
        let Some(route) = route else { return false };

        let own = route.placement.iter().find(|(name, _)| name == self.replica.name());
        own.is_some_and(|(_, queues)| queue.id.0 < *queues)
    }
}
