//! The in-memory table of consumer groups and their settings.

use std::collections::{BTreeMap, HashMap};

use proto::ConsumerGroup;

use super::{commands::groups::GroupConfig, keys, keys::group_metadata::GroupMetadata};
use crate::store::{self, ConsumerGroupId, Kv};

#[derive(Debug)]
pub struct GroupState {
    pub name: ConsumerGroup,
    pub config: GroupConfig,
    metadata: GroupMetadata,
}

/// All consumer groups, by name and by id.
#[derive(Debug)]
pub struct ConsumerGroups {
    ids: HashMap<ConsumerGroup, ConsumerGroupId>,
    by_id: BTreeMap<ConsumerGroupId, GroupState>,
    /// The id of the next new group.
    next: ConsumerGroupId,
}

impl ConsumerGroups {
    /// `next` is the id that the next group gets.
    pub(crate) fn load(kv: &dyn Kv, next: ConsumerGroupId) -> Result<Self, store::Error> {
        let mut groups = Self { ids: HashMap::new(), by_id: BTreeMap::new(), next };
        for (id, name, config) in keys::group::load(kv)? {
            assert!(id < next, "the next consumer group id is higher than any that was given out");
            groups.insert(id, name, config, GroupMetadata { born: 0, enabled: true });
        }
        keys::group_metadata::load(kv, |id, metadata| {
            groups.by_id.get_mut(&id).ok_or("there is no such consumer group")?.metadata = metadata;
            Ok(())
        })?;
        Ok(groups)
    }

    pub(crate) fn id(&self, name: &ConsumerGroup) -> Option<ConsumerGroupId> {
        self.ids.get(name).copied()
    }

    pub(crate) fn config(&self, id: ConsumerGroupId) -> &GroupConfig {
        &self.get(id).config
    }

    pub fn name(&self, id: ConsumerGroupId) -> &ConsumerGroup {
        &self.get(id).name
    }

    /// `None` if the consumer group was deleted.
    pub(crate) fn find_name(&self, id: ConsumerGroupId) -> Option<&ConsumerGroup> {
        self.by_id.get(&id).map(|group| &group.name)
    }

    pub(crate) fn metadata(&self, id: ConsumerGroupId) -> GroupMetadata {
        self.get(id).metadata
    }

    /// In creation order.
    pub(crate) fn iter(
        &self,
    ) -> impl Iterator<Item = (ConsumerGroupId, &ConsumerGroup, &GroupConfig)> {
        self.by_id.iter().map(|(id, group)| (*id, &group.name, &group.config))
    }

    pub fn by_id(&self) -> &BTreeMap<ConsumerGroupId, GroupState> {
        &self.by_id
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The id of the next new group.
    pub(crate) fn next_id(&self) -> ConsumerGroupId {
        self.next
    }

    /// Adds a group. `born` is the id of the command that creates it.
    pub(crate) fn add(
        &mut self,
        name: ConsumerGroup,
        config: GroupConfig,
        born: u64,
    ) -> ConsumerGroupId {
        let id = self.next;
        let next = id.0.checked_add(1).expect("4 billion consumer groups are not created");
        self.next = ConsumerGroupId(next);
        self.insert(id, name, config, GroupMetadata { born, enabled: true });
        id
    }

    pub(crate) fn replace(&mut self, id: ConsumerGroupId, config: GroupConfig) {
        self.get_mut(id).config = config;
    }

    pub(crate) fn switch(&mut self, id: ConsumerGroupId, enabled: bool) {
        self.get_mut(id).metadata.enabled = enabled;
    }

    pub(crate) fn remove(&mut self, id: ConsumerGroupId) {
        let group = self.by_id.remove(&id).expect("it was found");
        self.ids.remove(&group.name);
    }

    fn insert(
        &mut self,
        id: ConsumerGroupId,
        name: ConsumerGroup,
        config: GroupConfig,
        metadata: GroupMetadata,
    ) {
        self.ids.insert(name.clone(), id);
        self.by_id.insert(id, GroupState { name, config, metadata });
    }

    fn get(&self, id: ConsumerGroupId) -> &GroupState {
        self.by_id.get(&id).expect("what refers to a consumer group goes with it")
    }

    fn get_mut(&mut self, id: ConsumerGroupId) -> &mut GroupState {
        self.by_id.get_mut(&id).expect("what refers to a consumer group goes with it")
    }
}
