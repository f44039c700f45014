//! Proposes which messages of a rollout are set aside.

use std::time::Instant;

use proto::{QueueId, QueueOffset};

use super::RolloutOps;
use crate::machine::Command;
use crate::machine::base::trace::{Event, Kind, Subject};
use crate::machine::rollouts::{SetAsideAction, UpdateSetAside};
use crate::replica::{Error, SubscriptionKey};

impl RolloutOps {
    pub(crate) async fn update_set_aside(
        &self,
        key: &SubscriptionKey,
        queue: QueueId,
        action: SetAsideAction,
        offsets: &[QueueOffset],
        deadline: Instant,
    ) -> Result<(), Error> {
        for offsets in offsets.chunks(UpdateSetAside::MAX_OFFSETS) {
            let group = key.group.clone();
            let topic = key.topic.clone();
            let command = UpdateSetAside { group, topic, queue, action, offsets: offsets.to_vec() };
            self.replica.administer(&Command::UpdateSetAside(command), deadline).await?;
        }

        if action == SetAsideAction::Add {
            self.trace(key, Kind::SetAside, queue, offsets);
        }
        Ok(())
    }

    pub(crate) fn trace(
        &self,
        key: &SubscriptionKey,
        kind: Kind,
        queue: QueueId,
        offsets: &[QueueOffset],
    ) {
        let subject = Subject::entries(queue, offsets.iter().copied());
        let Some(subject) = subject.filter(|_| self.view.may_hold_traced(&key.topic)) else {
            return;
        };

        let event = Event::new(kind, self.view.now(), &key.topic, subject);
        self.view.traces().add(Event { group: Some(key.group.clone()), ..event });
    }
}
