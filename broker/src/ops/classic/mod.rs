//! Operations for classic clients, where they differ from those for gRPC clients. None of them
//! creates a topic unless it says so: a classic request goes to the broker group that the client
//! chose, and two groups must not both create one topic.

mod pop;
mod pull;
pub(crate) mod send;

use std::time::Instant;

use proto::{Queue, Topic, remoting::retrying_group};

use super::Broker;
use crate::{
    Error,
    command::{TopicConfig, level},
};

impl Broker {
    /// `Ok` on a leader whose replicas all know classic messages: an older one would deliver a
    /// compressed body as a plain one.
    pub(crate) async fn serves_classic(&self) -> Result<(), Error> {
        self.await_level(level::CLASSIC).await
    }

    async fn existing_topic(&self, topic: &Topic, deadline: Instant) -> Result<TopicConfig, Error> {
        let found = self.look_up_topic(topic, deadline).await?;
        found.ok_or_else(|| Error::TopicNotFound(topic.clone()))
    }

    /// Whether this is the queue of a retry topic that has not been needed yet. It counts as empty.
    pub(crate) fn is_future_retry_queue(&self, queue: &Queue) -> bool {
        queue.id.0 == 0
            && retrying_group(&queue.topic).is_some()
            && self.view.topic(&queue.topic).is_none()
    }
}
