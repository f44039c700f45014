//! Applies the commands that decide which consumer groups hold messages, and what they have lost.

use super::commands::{ExpireUnread, ForgetTopic, KeepUnread, RecordActivity};
use crate::machine::base::{ApplyContext, Outcome, Rejection};
use crate::machine::catalog::Subscribe;
use crate::machine::state::State;
use crate::machine::subscriptions::keys::subscription;
use crate::store;

impl State {
    /// At the limit of consumer groups, it keeps those that it can and is rejected.
    pub(crate) fn keep_unread(&mut self, c: &KeepUnread) -> Outcome {
        let added = self.offset_applier().add_subscriptions(&c.0);

        for Subscribe { group, topic, .. } in &c.0.0 {
            let ids = self.catalog.groups.id(group).zip(self.catalog.topics.id(topic));
            let ids = ids.filter(|(_, topic)| !self.catalog.is_closed_lane(group, *topic));
            let Some((group, topic)) = ids else { continue };
            self.subscriptions.keep(group, topic);
            subscription::put_kept(&mut self.core.batch, group, topic);
        }

        added.unwrap_or_else(Outcome::Rejected)
    }

    pub(crate) fn expire_unread(
        &mut self,
        at: ApplyContext,
        c: &ExpireUnread,
    ) -> Result<Outcome, store::Error> {
        // A repeated command deletes nothing, and must not count again.
        if let Some((topic, known)) = self.catalog.topics.find(&c.expire.topic)
            && known.head(c.expire.queue).is_some_and(|head| head.min < c.expire.to.min(head.max))
        {
            for (group, messages) in &c.unread {
                let Some(group) = self.catalog.groups.id(group) else { continue };
                self.absences.count_expired(&mut self.core.batch, group, topic, *messages);
            }
        }

        self.expire(at, &c.expire)
    }

    pub(crate) fn forget_topic(&mut self, at: ApplyContext, c: &ForgetTopic) -> Outcome {
        let Some(topic) = self.catalog.topics.id(&c.topic) else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Outcome::Rejected(Rejection::GroupNotFound);
        };
        let Some(subscription) = self.subscriptions.get(group, topic) else { return Outcome::Done };
        if self.catalog.lane_in(&c.group, topic).is_some() {
            return Outcome::Rejected(Rejection::LaneNotClosed);
        }

        // A reader that never commits has held nothing, so it has nothing to give up.
        let batch = &mut self.core.batch;
        if subscription.progress().any(|(_, progress)| progress.known) || subscription.is_kept {
            self.absences.note_forgotten(batch, topic, at.stamp);
        }

        self.end_subscription(group, topic);

        Outcome::Done
    }

    pub(crate) fn record_activity(&mut self, c: &RecordActivity) -> Outcome {
        for (group, time) in &c.groups {
            let Some(group) = self.catalog.groups.id(group) else { continue };
            self.absences.note_active(&mut self.core.batch, group, *time);
        }
        Outcome::Done
    }
}
