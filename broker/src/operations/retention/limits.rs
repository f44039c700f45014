//! The retention limits in force: the configured ones, once their grace period is over.

use std::collections::HashMap;
use std::mem;
use std::time::{Duration, Instant};

use proto::Topic;

use super::RetentionOps;
use super::grace::{Grace, Limit};
use super::rules::retention_time;
use crate::machine::{Attributes, Retention, SettingKey, SettingKind};
use crate::replica::RetentionSettings;
use crate::replica::deletion_limits::LimitsInForce;
use crate::settings::deletion::{DeletionLimit, LimitValues};

/// The setting that limits the size of the log.
pub(super) const LOG_BYTES_KEY: &str = "log.retention_bytes";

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
    pub(crate) queues: u32,
    pub(crate) retention: Retention,
    pub(super) lite_expiration_s: Option<u64>,
}

/// Tracks all limits during one leader's term.
#[derive(Default)]
pub(crate) struct Limits {
    log_bytes: Limit,
    /// Time, size and the expiration of lite topics.
    topics: HashMap<Topic, [Limit; 3]>,
    /// The values that the voters had agreed on in the last round.
    agreed: LimitValues,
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

        let served = self.lowered_by_voters(in_force);
        if served.contains(&LOG_BYTES_KEY) {
            self.log_bytes = Limit::default();
        }
        let nonzero = |value: u64| (value > 0).then_some(value);
        let log_version = || view.live_setting_version(LOG_BYTES_KEY);
        settings.bytes =
            grace.in_force(&mut self.log_bytes, nonzero(settings.bytes), log_version).unwrap_or(0);

        let mut previous = mem::take(&mut self.topics);
        let mut all = Vec::new();
        for (topic, own, queues) in topics {
            tokio::task::consume_budget().await;
            let version = || {
                let name = topic.to_string();
                view.setting_version(&SettingKey { kind: SettingKind::Retention, name })
            };
            let time_version = || match own.ms {
                0 => version().max(view.live_setting_version(default_time_key(&topic))),
                _ => version(),
            };
            let lite = view.read(|state| state.catalog.topic_attributes(&topic));
            let lite_version = || {
                view.read(|state| {
                    state.catalog.attributes_version(&Attributes::Topic(topic.clone(), lite))
                })
            };
            let [mut time, mut size, mut idle] = previous.remove(&topic).unwrap_or_default();
            if own.ms == 0 && served.contains(&default_time_key(&topic)) {
                time = Limit::default();
            }
            let ms = retention_time(&settings, &topic, own.ms);
            let retention = Retention {
                ms: grace.in_force(&mut time, ms, time_version).unwrap_or(Retention::FOREVER),
                bytes: grace.in_force(&mut size, nonzero(own.bytes), version).unwrap_or(0),
            };
            let lite_expiration_s =
                grace.in_force(&mut idle, nonzero(lite.expiration_s.into()), lite_version);
            self.topics.insert(topic.clone(), [time, size, idle]);
            all.push(TopicLimits { topic, queues, retention, lite_expiration_s });
        }
        (settings, all)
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
