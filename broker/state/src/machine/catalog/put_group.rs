//! Applies `PutGroup`: creates and updates consumer groups.

use proto::ConsumerGroup;

use super::commands::groups::{GroupConfig, PutGroup, SwitchGroup};
use super::{Catalog, keys};
use crate::machine::base::{Core, Effect, Outcome, Rejection};
use crate::store::ConsumerGroupId;

impl Catalog {
    pub(crate) fn put_group(&mut self, core: &mut Core, c: PutGroup) -> Outcome {
        let Some(id) = self.groups.id(&c.group) else {
            return match self.create_group(core, c.group, c.config) {
                Ok(_) => Outcome::Done,
                Err(rejection) => Outcome::Rejected(rejection),
            };
        };
        self.undelete_group(core, id);
        if *self.groups.config(id) != c.config {
            keys::group::put(&mut core.batch, id, &c.group, &c.config);
            self.groups.replace(id, c.config);
            core.effects.push(Effect::GroupChanged { group: c.group });
        }
        Outcome::Done
    }

    /// The consumer group's id. Creates the group if needed.
    pub(crate) fn ensure_group(
        &mut self,
        core: &mut Core,
        group: &ConsumerGroup,
    ) -> Result<ConsumerGroupId, Rejection> {
        match self.groups.id(group) {
            Some(id) => {
                self.undelete_group(core, id);
                Ok(id)
            }
            None => self.create_group(core, group.clone(), GroupConfig::default()),
        }
    }

    fn create_group(
        &mut self,
        core: &mut Core,
        group: ConsumerGroup,
        config: GroupConfig,
    ) -> Result<ConsumerGroupId, Rejection> {
        if self.groups.len() >= core.limits.consumer_groups as usize {
            return Err(Rejection::TooManyGroups { max: core.limits.consumer_groups });
        }
        let id = self.groups.add(group.clone(), config, core.command);
        keys::group::put(&mut core.batch, id, &group, self.groups.config(id));
        keys::group_metadata::put(&mut core.batch, id, &self.groups.metadata(id));
        self.write_next_ids(core);
        core.effects.push(Effect::GroupChanged { group });
        Ok(id)
    }

    pub(crate) fn switch_group(&mut self, core: &mut Core, c: SwitchGroup) -> Outcome {
        let id = match self.ensure_group(core, &c.group) {
            Ok(id) => id,
            Err(rejection) => return Outcome::Rejected(rejection),
        };
        if self.groups.metadata(id).enabled != c.enabled {
            self.groups.switch(id, c.enabled);
            keys::group_metadata::put(&mut core.batch, id, &self.groups.metadata(id));
            core.effects.push(Effect::GroupChanged { group: c.group });
        }
        Outcome::Done
    }

    /// Whether a consumer group may consume. One that does not exist may.
    #[must_use]
    pub(crate) fn is_enabled(&self, group: &ConsumerGroup) -> bool {
        self.groups.id(group).is_none_or(|id| self.groups.metadata(id).enabled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, group, pick, pop};
    use crate::machine::apply::table::Command;
    use crate::machine::catalog::commands::groups::Backoff;

    fn config(max_attempts: u32) -> GroupConfig {
        let backoff = Backoff::Exponential { initial_ms: 1, max_ms: 8, multiplier: 2 };
        GroupConfig { fifo: true, max_attempts, backoff }
    }

    fn put(max_attempts: u32) -> Command {
        Command::PutGroup(PutGroup { group: group(), config: config(max_attempts) })
    }

    #[test]
    fn a_group_is_created_and_changed_and_survives_a_restart() {
        let mut script = Script::new();
        let changed = [Effect::GroupChanged { group: group() }];
        for (max_attempts, effects) in [(3, &changed[..]), (3, &[]), (4, &changed[..])] {
            assert_eq!(script.execute(put(max_attempts)), Outcome::Done);
            assert_eq!(script.effects, effects);
        }
        let script = script.restarted();
        assert_eq!(script.state.group(&group()), Some(&config(4)));
        assert_eq!(script.state.groups().count(), 1);
    }

    #[test]
    fn a_group_comes_into_being_with_its_first_pop() {
        let mut script = Script::with_messages(1);
        assert_eq!(script.state.group(&group()), None);
        script.pops(pop("worker", vec![pick(0, 0..1, &[])]));
        let script = script.restarted();
        assert_eq!(script.state.group(&group()), Some(&GroupConfig::default()));
    }

    #[test]
    fn the_default_backoff_is_the_references() {
        let Backoff::Customized { steps_ms: steps } = Backoff::default() else {
            panic!("customized is the default");
        };
        assert_eq!(steps.len(), 18);
        assert_eq!((steps[0], steps[1], steps[4], steps[17]), (1_000, 5_000, 60_000, 7_200_000));
    }
}
