//! Creates and changes topics, and adds the consumer groups that read them.

use std::time::Instant;

use proto::{Topic, admin::TopicOptions, queues};

use super::{CatalogOps, topics::TopicSpec};
use crate::machine::base::level::KEEP_UNREAD;
use crate::machine::{
    AddSubscriptions, Command, KeepUnread, Outcome, PutQueues, PutTopic, PutTopicOptions,
    QueueCounts, Subscribe, TopicConfig,
};
use crate::replica::{Error, unexpected};

impl CatalogOps {
    /// Changes a topic's counts and options in this broker group alone, and keeps its placement.
    pub async fn put_queues(
        &self,
        spec: TopicSpec,
        counts: QueueCounts,
        options: TopicOptions,
        deadline: Instant,
    ) -> Result<(), Error> {
        let config = self.topic_config(&spec)?;
        let options = self.changed_topic_options(&spec.topic, options)?;

        let queues = PutQueues { topic: spec.topic, config, counts };
        let put = match options {
            Some(options) => Command::PutTopicOptions(PutTopicOptions { queues, options }),
            None => Command::PutQueues(queues),
        };
        self.replica.submit(put.encode(), deadline).await.map(drop)
    }

    /// Returns whether the topic is new.
    pub(super) async fn create_if_absent(
        &self,
        topic: &Topic,
        config: &TopicConfig,
        deadline: Instant,
    ) -> Result<bool, Error> {
        // Checked here too, so that clients which ask again and again add nothing to the log.
        let check = || self.view.read(|state| state.check_queue_limit(topic, config.queues));
        if check().is_err() {
            self.replica.catch_up(deadline).await?;
            check()?;
        }
        let put = PutTopic { topic: topic.clone(), config: config.clone(), create_only: true };
        Ok(is_new(&self.replica.propose(&Command::PutTopic(put), deadline).await?))
    }

    /// Proposes those of the subscriptions that are missing here.
    pub(crate) async fn add_subscriptions(
        &self,
        mut subscriptions: Vec<Subscribe>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let found = subscriptions.len();
        let max = queues::SUBSCRIPTIONS_PER_REQUEST;
        if found > max {
            return Err(Error::TooManyEntries { found, max });
        }
        self.replica.catch_up(deadline).await?;
        self.view.read(|state| {
            subscriptions.retain(|Subscribe { group, topic, .. }| {
                state.topic(topic).is_some() && state.subscribed_since(group, topic).is_none()
            });
        });
        if subscriptions.is_empty() {
            return Ok(());
        }
        let add = Command::AddSubscriptions(AddSubscriptions(subscriptions));
        self.replica.submit(add.encode(), deadline).await.map(drop)
    }

    /// Makes consumer groups wait for the messages of topics in which they have no offset here.
    pub(crate) async fn keep_unread(
        &self,
        mut subscriptions: Vec<Subscribe>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let level = self.view.read(|state| {
            subscriptions.retain(|Subscribe { group, topic, .. }| {
                state.topic(topic).is_some() && !state.has_position(group, topic)
            });
            state.level()
        });
        if subscriptions.is_empty() || level < KEEP_UNREAD {
            return Ok(());
        }

        let keep = Command::KeepUnread(KeepUnread(AddSubscriptions(subscriptions)));
        self.replica.administer(&keep, deadline).await
    }
}

fn is_new(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::TopicPut { created, .. } => *created,
        other => unexpected(other),
    }
}
