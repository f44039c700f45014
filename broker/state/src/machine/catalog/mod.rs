//! The catalog: topics, consumer groups, and their settings. A change of a topic's queues alters
//! routes and never removes a message: only retention and the deletion of the topic do.

pub mod agreed_limits;
mod attributes;
mod changes;
pub(crate) mod commands;
pub(crate) mod groups;
pub(crate) mod keys;
mod lanes;
mod lite_queues;
pub(crate) mod lite_registry;
mod live_settings;
mod missed_deletions;
mod option_table;
mod options;
#[cfg(test)]
mod options_test;
pub(crate) mod placements;
mod put_group;
mod put_queues;
mod put_spec;
mod put_topic;
#[cfg(test)]
mod queues_test;
mod quotas;
mod settings;
#[cfg(test)]
mod spec_test;
mod tombstones;
pub(crate) mod topics;
mod trace;

pub(crate) use commands::attributes::Attributes;
pub(crate) use commands::deletions::DeletionSubject;
pub(crate) use commands::groups::{DeleteGroup, GroupConfig, PutGroup, SwitchGroup};
pub(crate) use commands::options::{PutGroupOptions, PutTopicOptions};
pub(crate) use commands::quotas::{PutQuota, Quota, QuotaTarget};
pub(crate) use commands::retention::PutRetention;
pub(crate) use commands::settings::{PutLiveSetting, PutSetting, SettingKind};
pub(crate) use commands::spec::{PutGroupSpec, PutTopicSpec, PutWildcardGroup};
pub(crate) use commands::topics::{
    AddSubscriptions, DeleteTopic, PutQueues, PutTopic, RemoveDrainedTopic, Subscribe, TopicConfig,
};
pub(crate) use topics::{TopicState, Topics};

use crate::machine::base::Frontier;
use crate::machine::base::keys::next_ids;
use crate::machine::lanes::Lanes;
use crate::store::{self, Kv, TopicId};
use agreed_limits::AgreedLimits;
use changes::ChangedTopics;
use groups::ConsumerGroups;
use lite_registry::Registry;
use live_settings::LiveSettings;
use missed_deletions::MissedDeletions;
use option_table::{GroupTable, HostsTable, TopicTable};
use placements::Placements;
use quotas::Quotas;
use settings::SettingVersions;
use tombstones::Tombstones;

#[derive(Debug)]
pub struct Catalog {
    pub topics: Topics,
    /// Grows with every change of a topic.
    pub(crate) topics_version: u64,
    changed_topics: ChangedTopics,
    /// From this id on, tickets hold the whole topic id. `None` before feature level 9.
    pub(crate) first_wide_topic: Option<TopicId>,
    pub groups: ConsumerGroups,
    pub topic_options: TopicTable,
    pub group_options: GroupTable,
    pub other_hosts: HostsTable,
    pub placements: Placements,
    pub tombstones: Tombstones,
    pub missed_deletions: MissedDeletions,
    pub lanes: Lanes,
    pub lite: Registry,
    pub quotas: Quotas,
    pub settings: SettingVersions,
    pub(crate) live_settings: LiveSettings,
    pub agreed_limits: Option<AgreedLimits>,
}

impl Catalog {
    pub(crate) fn load(kv: &dyn Kv, frontier: &Frontier) -> Result<Self, store::Error> {
        let next = next_ids::load(kv)?;
        let mut catalog = Self {
            topics: Topics::load(kv, next.topic)?,
            topics_version: frontier.topics_version,
            changed_topics: ChangedTopics::default(),
            first_wide_topic: keys::wide_tickets::load(kv)?,
            groups: ConsumerGroups::load(kv, next.group)?,
            topic_options: TopicTable::load(kv)?,
            group_options: GroupTable::load(kv)?,
            other_hosts: HostsTable::load(kv)?,
            placements: Placements::load(kv)?,
            tombstones: Tombstones::load(kv)?,
            missed_deletions: MissedDeletions::load(kv)?,
            lanes: Lanes::load(kv)?,
            lite: Registry::load(kv)?,
            quotas: Quotas::load(kv)?,
            settings: SettingVersions::load(kv)?,
            live_settings: LiveSettings::load(kv)?,
            agreed_limits: AgreedLimits::load(kv)?,
        };
        catalog.index_all_lanes();
        Ok(catalog)
    }
}
