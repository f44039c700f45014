//! The retention limits in force: the configured ones, once their grace period is over.

use std::collections::{HashMap, HashSet};
use std::mem;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::admin::TopicOptions;
use proto::{ConsumerGroup, Topic};

use super::RetentionOps;
use super::grace::{Grace, Limit};
use super::protection::Protection;
use super::rules::retention_time;
use crate::machine::{Attributes, Retention, SettingKey, SettingKind};
use crate::replica::RetentionSettings;
use crate::replica::deletion_limits::LimitsInForce;
use crate::settings::deletion::{DeletionLimit, LimitValues};

/// The setting that limits the size of the log.
pub(super) const LOG_BYTES_KEY: &str = "log.retention_bytes";
const EXPIRE_UNREAD_KEY: &str = "log.expire_unread";

/// The setting that gives a topic's default retention time.
pub(super) fn default_time_key(topic: &Topic) -> &'static str {
    if topic.is_dead_letters() { "log.dead_letter_retention_time" } else { "log.retention_time" }
}

impl RetentionOps {
    /// The current value of `log.retention_grace`.
    pub(crate) fn retention_grace(&self) -> Duration {
        self.replica.limits().duration(DeletionLimit::Grace)
    }
}

/// A topic with the limits to enforce.
pub(crate) struct TopicLimits {
    pub(crate) topic: Topic,
    pub(crate) retention: Retention,
    pub(super) lite_expiration_s: Option<u64>,
    pub(super) protection: Protection,
}

/// Tracks all limits during one leader's term.
#[derive(Default)]
pub(crate) struct Limits {
    log_bytes: Limit,
    expire_unread: Limit,
    /// The consumer groups that have `expire_unread`.
    expiring_groups: HashMap<ConsumerGroup, Limit>,
    topics: HashMap<Topic, TrackedLimits>,
    /// The values that the voters had agreed on in the last round.
    agreed: LimitValues,
}

/// The limits of one topic, each with a grace period of its own.
#[derive(Default)]
struct TrackedLimits {
    time: Limit,
    size: Limit,
    lite_expiration: Limit,
    expire_unread: Limit,
}

impl Limits {
    /// Reads the current settings. Returns those to enforce for the log and for each topic.
    pub(crate) async fn update(
        &mut self,
        ops: &RetentionOps,
        in_force: &LimitsInForce,
    ) -> (RetentionSettings, Vec<TopicLimits>) {
        let view = &ops.view;
        let mut settings = in_force.retention();
        let topics = view.topic_retentions();
        let grace = Grace {
            period: ops.retention_grace(),
            now: Instant::now(),
            group_time: view.clock().retention_time(),
        };

        // A limit that the voters have lowered has had its grace period, so its tracking starts
        // over.
        let lowered_by_voters = self.lowered_by_voters(in_force);
        if lowered_by_voters.contains(&LOG_BYTES_KEY) {
            self.log_bytes = Limit::default();
        }
        if lowered_by_voters.contains(&EXPIRE_UNREAD_KEY) {
            self.expire_unread = Limit::default();
        }

        let nonzero = |value: u64| (value > 0).then_some(value);
        let log_version = || view.live_setting_version(LOG_BYTES_KEY);
        settings.bytes =
            grace.in_force(&mut self.log_bytes, nonzero(settings.bytes), log_version).unwrap_or(0);

        let setting_version = || view.live_setting_version(EXPIRE_UNREAD_KEY);
        settings.expires_unread =
            grace.is_switched_on(&mut self.expire_unread, settings.expires_unread, setting_version);
        let expiring_groups = Arc::new(self.expiring_groups(ops, &grace));

        // The map is built anew, so that deleted topics leave it.
        let mut previous = mem::take(&mut self.topics);
        let mut topic_limits = Vec::new();
        for (topic, own) in topics {
            tokio::task::consume_budget().await;

            // A version tells when a limit was last set. A topic without a retention time of its
            // own also changes with the default.
            let own_version = || {
                let name = topic.to_string();
                view.setting_version(&SettingKey { kind: SettingKind::Retention, name })
            };
            let time_version = || match own.ms {
                0 => own_version().max(view.live_setting_version(default_time_key(&topic))),
                _ => own_version(),
            };
            let lite = view.read(|state| state.catalog.topic_attributes(&topic));
            let lite_version = || {
                view.read(|state| {
                    state.catalog.attributes_version(&Attributes::Topic(topic.clone(), lite))
                })
            };

            let mut tracked = previous.remove(&topic).unwrap_or_default();
            if own.ms == 0 && lowered_by_voters.contains(&default_time_key(&topic)) {
                tracked.time = Limit::default();
            }

            // Each limit keeps its old value until the grace period of a lower one is over.
            let wanted_ms = retention_time(&settings, &topic, own.ms);
            let ms = grace.in_force(&mut tracked.time, wanted_ms, time_version);
            let bytes = grace.in_force(&mut tracked.size, nonzero(own.bytes), own_version);
            let wanted_expiration_s = nonzero(lite.expiration_s.into());
            let lite_expiration_s =
                grace.in_force(&mut tracked.lite_expiration, wanted_expiration_s, lite_version);

            let (is_wanted, route_version) = view.read(|state| {
                let options = state.catalog.options_of_topic(&topic);
                let version = state.topic(&topic).map_or(0, |known| known.config().version);
                (options.is_some_and(TopicOptions::expire_unread), version)
            });
            let is_own =
                grace.is_switched_on(&mut tracked.expire_unread, is_wanted, || route_version);
            let protection = Protection {
                expires_unread: settings.expires_unread || is_own,
                expiring_groups: Arc::clone(&expiring_groups),
                rejected: None,
            };

            let retention =
                Retention { ms: ms.unwrap_or(Retention::FOREVER), bytes: bytes.unwrap_or(0) };
            self.topics.insert(topic.clone(), tracked);
            topic_limits.push(TopicLimits { topic, retention, lite_expiration_s, protection });
        }

        (settings, topic_limits)
    }

    /// The consumer groups whose `expire_unread` is past its grace period.
    fn expiring_groups(&mut self, ops: &RetentionOps, grace: &Grace) -> HashSet<ConsumerGroup> {
        let wanted = ops.view.list(
            |state| state.catalog.group_options.by_id(),
            |_, _, (_, options)| {
                let group = options.expire_unread.then(|| options.group.parse::<ConsumerGroup>());
                group.and_then(Result::ok).map(|group| (group, options.version))
            },
        );

        let mut previous = mem::take(&mut self.expiring_groups);
        let mut in_force = HashSet::new();
        for (group, version) in wanted {
            let mut limit = previous.remove(&group).unwrap_or_default();
            if grace.is_switched_on(&mut limit, true, || version) {
                in_force.insert(group.clone());
            }
            self.expiring_groups.insert(group, limit);
        }
        in_force
    }

    /// The settings that the voters have lowered since the last round. They have had their grace
    /// period, so they are treated as by a new leader, and wait again only after a recent command.
    fn lowered_by_voters(&mut self, in_force: &LimitsInForce) -> Vec<&'static str> {
        let previous = mem::take(&mut self.agreed);
        let mut lowered = Vec::new();
        for &limit in DeletionLimit::ALL {
            let Some(value) = in_force.agreed(limit) else { continue };
            self.agreed.insert(limit, value);
            if previous.get(&limit).is_some_and(|old| limit.is_shorter(value, *old)) {
                lowered.push(limit.key());
            }
        }
        lowered
    }
}
