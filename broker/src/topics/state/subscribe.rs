//! Applies `AddSubscriptions`: records which consumer groups read a topic, and since when.

use proto::{ConsumerGroup, Timestamp, Topic};

use super::topics::TopicState;
use crate::{
    engine::{Outcome, Rejection, State},
    topics::{
        commands::{AddSubscriptions, Subscribe},
        keys,
    },
};

impl State {
    /// At the limit of consumer groups, it adds those that it can and is rejected.
    pub(crate) fn add_subscriptions(&mut self, c: &AddSubscriptions) -> Result<Outcome, Rejection> {
        let mut outcome = Ok(Outcome::Done);
        for Subscribe { group, topic, since } in &c.0 {
            let Some(topic) = self.topics.id(topic) else { continue };
            match self.ensure_group(group) {
                Ok(group) if self.subscriptions.get(group, topic).is_none() => {
                    self.subscriptions.add(group, topic, *since);
                    keys::subscription::put(&mut self.change.batch, group, topic, *since);
                }
                Ok(_) => {}
                Err(rejection) => outcome = Err(rejection),
            }
        }
        outcome
    }

    /// See [`Subscribe::since`]. `None` if the group does not read the topic.
    pub(crate) fn subscribed_since(
        &self,
        group: &ConsumerGroup,
        topic: &Topic,
    ) -> Option<Timestamp> {
        let subscription =
            self.subscriptions.get(self.groups.id(group)?, self.topics.id(topic)?)?;
        Some(subscription.since.unwrap_or_default())
    }

    /// On this node, changes whenever [`State::all_subscriptions`] does.
    pub(crate) fn subscriptions_version(&self) -> u64 {
        self.subscriptions.version() + self.topics_version
    }

    /// Every subscription, with [`Subscribe::since`].
    pub(crate) fn all_subscriptions(
        &self,
    ) -> impl Iterator<Item = (&TopicState, &ConsumerGroup, Timestamp)> {
        self.subscriptions.iter().map(|((group, topic), subscription)| {
            let since = subscription.since.unwrap_or_default();
            (self.topics.get(topic), self.groups.name(group), since)
        })
    }
}
