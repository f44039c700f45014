//! Applies `DeleteGroup` and `SwitchGroup`.

use prost::Message as _;
use proto::{ConsumerGroup, admin::GroupOptions};

use crate::machine::base::keys::purge;
use crate::machine::base::{Effect, Outcome, Rejection};
use crate::machine::catalog::{
    DeleteGroup, GroupConfig, PutGroup, PutGroupOptions, QuotaTarget, SettingKind, SwitchGroup,
};
use crate::machine::state::State;
use crate::store::{ConsumerGroupId, TopicId};

impl State {
    /// Deletes a consumer group with its offsets. Its retry and dead-letter topics stay until they
    /// are empty.
    pub(crate) fn delete_group(&mut self, c: DeleteGroup) -> Outcome {
        if let Some(lane) = self.catalog.lanes.get(&c.group).cloned() {
            return self.delete_lane(&c.group, lane);
        }
        if self.catalog.groups.id(&c.group).is_none() {
            return Outcome::Rejected(Rejection::GroupNotFound);
        }

        self.catalog.add_group_tombstone(&mut self.core, &c.group);
        self.remove_group(c.group);
        Outcome::Done
    }

    /// Removes every record of a consumer group that exists.
    pub(crate) fn remove_group(&mut self, group: ConsumerGroup) {
        let id = self.catalog.groups.id(&group).expect("the caller has found it");

        // 1. End its subscriptions, with their deliveries.
        let topics: Vec<_> = self.subscriptions.of_group(id).map(|(topic, _)| topic).collect();
        for topic in topics {
            self.subscriptions.end(id, topic);
        }

        // 2. Remove the records under its name, which a later group of that name would inherit.
        self.catalog.remove_quota(&mut self.core, &QuotaTarget::Group(group.clone()));
        for kind in [SettingKind::Group, SettingKind::Switch] {
            self.catalog.remove_setting_version(&mut self.core, kind, group.to_string());
        }
        self.rollouts.remove_group(&mut self.core.batch, &group);

        // 3. Remove the records under its id, and the group itself.
        self.absences.remove_group(&mut self.core.batch, id);
        self.catalog.lite.remove_group(id);
        self.catalog.group_options.remove(&mut self.core.batch, id.0);
        self.catalog.index_lane(&group);
        self.catalog.groups.remove(id);
        purge::group(&mut self.core.batch, id);

        self.core.effects.push(Effect::GroupChanged { group });
    }

    /// Removes a consumer group's offsets and deliveries in a topic.
    pub(crate) fn end_subscription(&mut self, group: ConsumerGroupId, topic: TopicId) {
        if self.subscriptions.get(group, topic).is_none() {
            return;
        }

        let batch = &mut self.core.batch;
        self.subscriptions.end(group, topic);
        purge::subscription(batch, group, topic);
        self.rollouts.edit(batch, topic, self.catalog.groups.name(group)).clear();
        self.absences.remove_expired(batch, group, topic);
    }

    /// Stores a consumer group's options. If they mark it as deleted, its settings are reset, but
    /// its offsets stay.
    pub(crate) fn put_group_options(&mut self, c: PutGroupOptions) -> Result<Outcome, Rejection> {
        let PutGroupOptions { group, options: bytes } = c;
        let options = GroupOptions::decode(&bytes[..]).unwrap_or_default();

        // A command that arrives late must not undo a newer change or deletion.
        let current = self.catalog.options_of_group(&group).map_or(0, |known| known.version);
        if options.version < current {
            return Err(Rejection::StaleVersion { current });
        }

        let existing = self.catalog.groups.id(&group);
        let id = if options.deleted {
            let Some(id) = existing else { return Ok(Outcome::Done) };

            // A lane has no offsets to keep once it has closed.
            if let Some(lane) = self.catalog.lanes.get(&group).cloned() {
                self.delete_lane(&group, lane);
                return Ok(Outcome::Done);
            }

            // As in RocketMQ, the offsets of a lite consumer group are always deleted with it.
            if self.catalog.bound_topic(&group).is_some() {
                return Ok(self.delete_group(DeleteGroup { group }));
            }

            self.reset_group_settings(id, group);
            id
        } else if options.lane.is_some() || self.catalog.lanes.get(&group).is_some() {
            // Only a specification changes a lane.
            return Err(Rejection::LaneNotClosed);
        } else {
            self.catalog.ensure_group(&mut self.core, &group)?
        };

        self.catalog.group_options.put(&mut self.core.batch, id.0, &bytes);
        Ok(Outcome::Done)
    }

    pub(super) fn reset_group_settings(&mut self, id: ConsumerGroupId, group: ConsumerGroup) {
        self.catalog.add_group_tombstone(&mut self.core, &group);
        for kind in [SettingKind::Group, SettingKind::Switch] {
            self.catalog.remove_setting_version(&mut self.core, kind, group.to_string());
        }
        self.catalog.remove_group_attributes(&mut self.core, id);
        self.catalog
            .switch_group(&mut self.core, SwitchGroup { group: group.clone(), enabled: true });
        self.catalog.put_group(&mut self.core, PutGroup { group, config: GroupConfig::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, ack, group, handle, pick, pop, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::AckOutcome;

    #[test]
    fn a_group_goes_with_its_progress_and_begins_anew() {
        let mut script = Script::with_messages(3);
        let old: Vec<_> = script.pops_range(0..3).iter().map(handle).collect();
        script.acks(&old[..2]);
        let delete = || Command::DeleteGroup(DeleteGroup { group: group() });
        assert_eq!(script.execute(delete()), Outcome::Done);
        assert_eq!(script.effects, [Effect::GroupChanged { group: group() }]);
        assert_eq!(script.state.group(&group()), None);
        assert_eq!(script.state.next_due(&group(), &topic()), None);
        let rejected = Outcome::Rejected(Rejection::GroupNotFound);
        assert_eq!(script.execute(delete()), rejected);
        let mut script = script.restarted();
        assert_eq!(script.execute(ack(&old)), rejected);

        let new: Vec<_> = script.pops_range(0..2).iter().map(handle).collect();
        assert_eq!(script.acks(&old), [AckOutcome::InvalidHandle; 3]);
        assert_eq!(script.acks(&new), [AckOutcome::Acked; 2]);
        let mut script = script.restarted();
        assert_eq!(script.acks(&old), [AckOutcome::InvalidHandle; 3]);
        assert_eq!(script.progress(), (2, 2, 0));
    }

    #[test]
    fn a_group_that_is_switched_off_is_handed_nothing() {
        let mut script = Script::with_messages(3);
        let held = script.pops_range(0..1);
        let switch = |enabled| Command::SwitchGroup(SwitchGroup { group: group(), enabled });
        assert_eq!(script.execute(switch(false)), Outcome::Done);
        assert_eq!(script.effects.len(), 1);
        assert_eq!(script.execute(switch(false)), Outcome::Done);
        assert!(script.effects.is_empty());
        let mut script = script.restarted();
        let outcome = script.execute(Command::Pop(pop("worker", vec![pick(0, 1..3, &[1, 2])])));
        assert_eq!(outcome, Outcome::Rejected(Rejection::GroupDisabled));
        assert_eq!(script.acks(&[handle(&held[0])]), [AckOutcome::Acked]);
        assert_eq!(script.execute(switch(true)), Outcome::Done);
        assert_eq!(script.pops_range(1..3).len(), 2);
    }
}
