//! The validated contents of a file to import, whichever `exportMetadata` wrote it.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use proto::{
    admin::{Deduplication, GroupConfig, GroupOptions, LimitedKind, Placement, Quota, TopicConfig},
    lite::AttributeMap,
};

/// Maximum number of queues in a broker group.
const MAX_QUEUES: u64 = 1_000_000;
/// Maximum number of invalid entries that an error lists.
const MAX_ERRORS_SHOWN: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct ImportedTopic {
    pub(crate) config: TopicConfig,
    /// 0 means the brokers' default.
    pub(super) retention_ms: u64,
    /// 0 means no limit.
    pub(super) retention_bytes: u64,
    pub(super) expire_unread: bool,
    /// The queues in each broker group. RocketMQ's files do not have them.
    pub(super) placement: Vec<Placement>,
}

/// Sorted by name.
#[derive(Debug, Default)]
pub(crate) struct Metadata {
    pub(crate) topics: Vec<ImportedTopic>,
    pub(super) groups: Vec<GroupConfig>,
    pub(super) group_options: BTreeMap<String, GroupOptions>,
    /// The lite and priority attributes of both.
    pub(super) attributes: BTreeMap<(LimitedKind, String), AttributeMap>,
    /// By topic.
    pub(super) deduplication: BTreeMap<String, Deduplication>,
    pub(super) quotas: Vec<Quota>,
    /// Queue counts are those of one broker (`-b`), not sums over a cluster (`-c`).
    pub(super) per_broker: bool,
    /// RocketMQ's own topics and groups, and those of retries and dead letters.
    pub(super) system: Vec<String>,
    pub(crate) not_imported: Vec<String>,
}

impl Metadata {
    pub(super) fn add_attributes(&mut self, kind: LimitedKind, name: &str, values: AttributeMap) {
        if !values.is_empty() {
            self.attributes.insert((kind, name.to_owned()), values);
        }
    }

    /// Each of `enabled` is true by default: broadcasting, notifications and retries. `modes` are
    /// the topics to pop and to pull.
    pub(super) fn add_group_options(
        &mut self,
        group: &str,
        enabled: [Option<bool>; 3],
        modes: [Vec<String>; 2],
    ) {
        if enabled.contains(&Some(false)) || modes.iter().any(|topics| !topics.is_empty()) {
            let [broadcast_disabled, notify_disabled, retries_disabled] =
                enabled.map(|flag| flag == Some(false));
            let [pop_topics, pull_topics] = modes;
            let options = GroupOptions {
                group: group.to_owned(),
                broadcast_disabled,
                notify_disabled,
                retries_disabled,
                pop_topics,
                pull_topics,
                ..Default::default()
            };
            self.group_options.insert(group.to_owned(), options);
        }
    }

    /// Fails with the `errors` of single entries, or if the file as a whole is too large.
    pub(super) fn check(&self, mut errors: Vec<String>) -> Result<()> {
        if !errors.is_empty() {
            let count = errors.len();
            errors.truncate(MAX_ERRORS_SHOWN);
            bail!("invalid entries ({count}); correct or remove them:\n{}", errors.join("\n"));
        }
        let queues: u64 = self.topics.iter().map(|topic| u64::from(topic.config.queues)).sum();
        ensure!(queues <= MAX_QUEUES, "its topics have {queues} queues; the limit is {MAX_QUEUES}");
        Ok(())
    }

    /// Gives each topic its queues in these broker groups. It keeps its placement if they all exist.
    pub(crate) fn place(&mut self, brokers: &[String]) -> Result<()> {
        let divisor = if self.per_broker { 1 } else { u32::try_from(brokers.len())? };
        for ImportedTopic { config, placement, .. } in &mut self.topics {
            if placement.is_empty()
                || placement.iter().any(|share| !brokers.contains(&share.broker_name))
            {
                let queues = config.queues.div_ceil(divisor);
                let share = |name: &String| Placement { broker_name: name.clone(), queues };
                *placement = brokers.iter().map(share).collect();
            }
            config.queues = placement.iter().map(|share| share.queues).max().unwrap_or_default();
        }
        Ok(())
    }
}
