//! Lists the hand-overs of this broker group, and ends one for an operator.

use std::time::Instant;

use proto::admin::{HeldQueue, ListHandoversResponse};
use proto::{ConsumerGroup, Topic};

use super::HandoverOps;
use crate::machine::{Command, FinishHandover, Rejection, State};
use crate::monitoring::guards::Guard;
use crate::replica::{Error, SubscriptionKey};

impl HandoverOps {
    /// Lists the held queues of consumer groups, and the backlogs that they wait for.
    pub(crate) async fn list(
        &self,
        topic: Option<&Topic>,
        group: Option<&ConsumerGroup>,
        deadline: Instant,
    ) -> Result<ListHandoversResponse, Error> {
        self.replica.catch_up(deadline).await?;
        let mut response = ListHandoversResponse::default();
        let readers = self.view.read(|state| {
            let history = topic.and_then(|topic| state.catalog.placement_history(topic));
            if history.is_some_and(|history| !history.is_confirmed()) {
                response.unconfirmed.push(self.replica.name().to_string());
            }
            selected_subscriptions(state, topic, group)
        });

        for (group, topic) in readers {
            let may_pull = self.may_pull(&group, &topic);
            self.view.read(|state| {
                let waits = if may_pull {
                    state.pulls_in_order(&group, &topic)
                } else {
                    state.is_ordered_group(&group, &topic)
                        || state.receives_in_order(&group, &topic)
                };
                if waits && self.replica.is_on(Guard::Handovers) {
                    response.held.extend(self.held_queues(state, &group, &topic));
                }
                // The consumer group may be held in another broker group.
                for mut backlog in self.backlogs(state, &group, &topic) {
                    backlog.topic = topic.to_string();
                    backlog.group = group.to_string();
                    backlog.broker_name = self.replica.name().to_string();
                    backlog.keys = None;
                    backlog.message_groups.clear();
                    response.backlogs.push(backlog);
                }
            });
        }
        Ok(response)
    }

    /// Whether a pull of the consumer group was held lately, or it has members whose pulls would be.
    fn may_pull(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        let key = SubscriptionKey { group: group.clone(), topic: topic.clone() };
        let was_held = self.watches().contains_key(&key);
        let has_members = !self.clients.classic.consumers(group.as_str()).is_empty();

        (was_held || has_members) && !self.clients.only_broadcasts(group)
    }

    fn held_queues(&self, state: &State, group: &ConsumerGroup, topic: &Topic) -> Vec<HeldQueue> {
        let mut queues = state.held_queues(group, topic);
        for queue in &mut queues {
            queue.topic = topic.to_string();
            queue.group = group.to_string();
            queue.broker_name = self.replica.name().to_string();
        }
        queues
    }

    /// Returns the queues that were held. It lasts until the consumer group's next reset.
    pub(crate) async fn release(
        &self,
        group: ConsumerGroup,
        topic: Topic,
        dry_run: bool,
        deadline: Instant,
    ) -> Result<Vec<HeldQueue>, Error> {
        self.replica.catch_up(deadline).await?;
        let (held, reset) = self.view.read(|state| {
            state.topic(&topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
            state.group(&group).ok_or(Rejection::GroupNotFound)?;
            let reset = state.handover_mark(&group, &topic).reset;
            Ok::<_, Error>((self.held_queues(state, &group, &topic), reset))
        })?;
        if !dry_run && let Some(version) = held.iter().map(|queue| queue.placement_version).max() {
            let finish =
                FinishHandover { group: group.clone(), topic: topic.clone(), version, reset };
            self.replica.administer(&Command::FinishHandover(finish), deadline).await?;
            tracing::warn!(%group, %topic, "an administrator has released a hand-over; messages may be delivered out of order");
        }
        Ok(held)
    }
}

/// The subscriptions of a topic, or of a consumer group, that can have a hand-over.
fn selected_subscriptions(
    state: &State,
    topic: Option<&Topic>,
    group: Option<&ConsumerGroup>,
) -> Vec<(ConsumerGroup, Topic)> {
    let mut selected: Vec<_> = match (group, topic) {
        // A consumer group that has never consumed the topic has no subscription yet.
        (Some(group), Some(topic)) => return vec![(group.clone(), topic.clone())],
        (Some(group), None) => {
            state.topics_read_by(group).into_iter().map(|topic| (group.clone(), topic)).collect()
        }
        (None, Some(topic)) => {
            state.readers_of(topic).into_iter().map(|group| (group, topic.clone())).collect()
        }
        (None, None) => Vec::new(),
    };

    selected.retain(|(group, topic)| {
        state.subscribed_since(group, topic).is_some()
            && state.catalog.placement_history(topic).is_some()
    });
    selected
}
