//! Applies `ConfirmPlacement` and `FinishHandover`.

use proto::{QueueId, placement_rpc::PlacementHistory};

use super::commands::{ConfirmPlacement, FinishHandover};
use crate::machine::base::{Effect, Outcome, Rejection};
use crate::machine::state::State;
use crate::machine::subscriptions::keys::handover::{self, Finished};
use crate::machine::subscriptions::state::Subscription;

impl State {
    pub(crate) fn confirm_placement(&mut self, c: &ConfirmPlacement) -> Result<Outcome, Rejection> {
        let topic = self.catalog.topics.id(&c.topic).ok_or(Rejection::TopicNotFound)?;
        if let Some(history) = self.catalog.placements.get(topic) {
            let mut history = PlacementHistory::clone(history);
            history.confirm(c.version, self.core.stamp);
            self.catalog.placements.put(&mut self.core.batch, topic, history);
        }
        Ok(Outcome::Done)
    }

    pub(crate) fn finish_handover(&mut self, c: &FinishHandover) -> Result<Outcome, Rejection> {
        let topic = self.catalog.topics.id(&c.topic).ok_or(Rejection::TopicNotFound)?;
        let group = self.catalog.ensure_group(&mut self.core, &c.group)?;
        let subscription = self.subscriptions.get(group, topic);
        if subscription.map_or(0, Subscription::last_reset) != c.reset
            || subscription.is_some_and(|subscription| subscription.finished_version() >= c.version)
        {
            return Ok(Outcome::Done);
        }
        let finished = Finished { version: c.version, reset: c.reset };
        self.subscriptions.put_finished(group, topic, finished);
        handover::put(&mut self.core.batch, group, topic, finished);
        // Wakes the receives and pulls that wait.
        let queues = (0..self.catalog.topics.get(topic).served()).map(QueueId);
        let effects = queues.map(|queue| Effect::Appended { topic: c.topic.clone(), queue });
        self.core.effects.extend(effects);
        Ok(Outcome::Done)
    }
}
