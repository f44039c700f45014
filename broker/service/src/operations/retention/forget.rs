//! Makes a consumer group forget a topic, for an operator.

use std::time::Instant;

use proto::remoting::retry_topic;
use proto::{ConsumerGroup, QueueOffset, Topic};

use super::RetentionOps;
use super::queues;
use crate::machine::base::level::KEEP_UNREAD;
use crate::machine::{Command, ForgetTopic, dead_letter_topic};
use crate::replica::Error;

impl RetentionOps {
    /// Returns the unread messages that the consumer group gives up; `None` if it does not read the
    /// topic in this broker group. With `dry_run` it only checks and counts.
    pub async fn forget_topic(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<Option<u64>, Error> {
        // A new leader must first hear of the members.
        self.clients.await_announcements().await?;
        self.replica.catch_up(deadline).await?;

        if let Some(why) = self.obstacle_to_forgetting(group, topic) {
            return Err(Error::NotForgettable { group: group.clone(), topic: topic.clone(), why });
        }
        if self.view.read(|state| state.subscribed_since(group, topic).is_none()) {
            return Ok(None);
        }
        let level = self.view.level();
        if level < KEEP_UNREAD {
            return Err(Error::Level { needed: KEEP_UNREAD, level });
        }

        let mut unread = 0;
        queues::visit(&self.view, topic, |state, queue, _| {
            let counts = state.unread_below(topic, &[(queue, QueueOffset(u64::MAX))]);
            unread += counts.get(group).copied().unwrap_or(0);
            Ok(())
        })
        .await?;

        if !dry_run {
            let forget = ForgetTopic { group: group.clone(), topic: topic.clone() };
            self.replica.administer(&Command::ForgetTopic(forget), deadline).await?;
            tracing::info!(%group, %topic, unread, "the consumer group has forgotten the topic");
        }
        Ok(Some(unread))
    }

    /// Why the consumer group would go on holding the topic's messages.
    fn obstacle_to_forgetting(&self, group: &ConsumerGroup, topic: &Topic) -> Option<String> {
        let skip = format!("`mqadmin skipAccumulatedMessage -g {group} -t {topic}`");

        if *topic == retry_topic(group) {
            Some(format!("it holds the consumer group's own retries; {skip} gives them up"))
        } else if *topic == dead_letter_topic(group) {
            let discard = format!("`mqadmin discardDeadLetters -g {group}`");
            Some(format!("it holds the consumer group's own dead letters; {discard} gives them up"))
        } else if self.view.read(|state| state.bound_topic(group) == Some(topic)) {
            Some("it is the consumer group's lite.bind.topic; delete the consumer group".to_owned())
        } else if self.clients.has_subscriber(group, topic) {
            // Without its offsets, a running member would start again at the first message.
            Some(format!("a connected member subscribes to it; stop that member, or run {skip}"))
        } else {
            None
        }
    }
}
