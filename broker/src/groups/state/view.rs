//! Queries about consumer groups.

use proto::ConsumerGroup;

use crate::{engine::State, groups::commands::GroupConfig};

impl State {
    /// The settings of a consumer group, if it exists.
    #[must_use]
    pub fn group(&self, group: &ConsumerGroup) -> Option<&GroupConfig> {
        self.groups.id(group).map(|id| self.groups.config(id))
    }

    /// Whether a consumer group may consume. One that does not exist may.
    #[must_use]
    pub fn is_enabled(&self, group: &ConsumerGroup) -> bool {
        self.groups.id(group).is_none_or(|id| self.groups.metadata(id).enabled)
    }

    /// All consumer groups, in the order of creation.
    pub fn groups(&self) -> impl Iterator<Item = (&ConsumerGroup, &GroupConfig)> {
        self.groups.iter().map(|(_, name, config)| (name, config))
    }
}
