//! The settings of lanes in updateSubGroup, and their state in consumerProgress.

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use proto::admin::{GroupStats, LaneSpec, LaneStatus};
use proto::{ConsumerGroup, Topic, units::parse_duration};
use serde::{Deserialize, Serialize};

use super::group_options;
use crate::admin::session::Session;

#[derive(Debug, Args)]
pub(super) struct LaneFlags {
    /// Makes it a lane of this consumer group: while it has members, it takes some of that one's
    /// messages.
    #[arg(long = "laneOf", value_name = "BASE")]
    base: Option<ConsumerGroup>,
    /// The lane takes the messages that this SQL92 expression matches.
    #[arg(long = "laneFilter", value_name = "SQL", conflicts_with = "percent")]
    filter: Option<String>,
    /// The lane takes this share of the message groups or keys, from 1 to 100.
    #[arg(long = "lanePercent", value_name = "PERCENT")]
    percent: Option<u32>,
    /// The lane closes when it has had no member for this long, such as 30s [default for a new
    /// lane: 1m].
    #[arg(long = "laneFallback", value_name = "TIME", value_parser = parse_duration)]
    fallback: Option<Duration>,
}

impl LaneFlags {
    /// `None` without a flag. A change must name the base, because it needs the rights on it.
    pub(super) async fn change(
        &self,
        session: &Session,
        group: &ConsumerGroup,
    ) -> Result<Option<LaneSpec>> {
        let mut lane = LaneSpec {
            base: self.base.as_ref().map(ToString::to_string).unwrap_or_default(),
            filter: self.filter.clone(),
            percent: self.percent,
            fallback_ms: self.fallback.map(proto::clock::millis),
        };
        if lane == LaneSpec::default() {
            return Ok(None);
        }

        if lane.base.is_empty() {
            let options = group_options::list(session, group.as_str()).await?.pop();
            let stored = options.and_then(|options| options.lane);
            lane.base =
                stored.with_context(|| format!("{group} is not a lane; give --laneOf"))?.base;
        }
        Ok(Some(lane))
    }
}

/// A lane's settings as the commands print them, and as `importMetadata` reads them.
#[derive(Deserialize, Serialize)]
pub(in crate::admin) struct LaneSettings {
    base: String,
    filter: Option<String>,
    percent: Option<u32>,
    fallback_ms: u64,
}

impl From<LaneSpec> for LaneSettings {
    fn from(spec: LaneSpec) -> Self {
        let fallback_ms = spec.fallback_ms();
        Self { base: spec.base, filter: spec.filter, percent: spec.percent, fallback_ms }
    }
}

impl From<LaneSettings> for LaneSpec {
    fn from(LaneSettings { base, filter, percent, fallback_ms }: LaneSettings) -> Self {
        Self { base, filter, percent, fallback_ms: Some(fallback_ms) }
    }
}

/// A lane on one broker group.
#[derive(Serialize)]
pub(super) struct Lane<'a> {
    lane: &'a str,
    broker: &'a str,
    #[serde(flatten)]
    settings: LaneSettings,
    deleted: bool,
    retries: u64,
    /// Empty while it is closed.
    topics: Vec<LaneTopic<'a>>,
}

#[derive(Serialize)]
struct LaneTopic<'a> {
    topic: &'a str,
    state: String,
    closes_in_ms: Option<u64>,
    refusal: Option<&'a str>,
}

/// Leaves the other topics out of the lanes.
pub(super) fn restrict(parts: &mut [GroupStats], only: &Topic) {
    for status in parts.iter_mut().flat_map(|part| &mut part.lanes) {
        status.topics.retain(|known| known.topic == only.as_str());
    }
}

pub(super) fn list(parts: &[GroupStats]) -> Vec<Lane<'_>> {
    let lanes = parts
        .iter()
        .flat_map(|part| part.lanes.iter().map(|status| lane(&part.broker_name, status)));
    lanes.collect()
}

fn lane<'a>(broker: &'a str, status: &'a LaneStatus) -> Lane<'a> {
    let topics = status.topics.iter().map(|known| LaneTopic {
        topic: &known.topic,
        state: known.state().as_str_name().to_ascii_lowercase(),
        closes_in_ms: known.closes_in_ms,
        refusal: Some(known.refusal.as_str()).filter(|why| !why.is_empty()),
    });

    Lane {
        lane: &status.lane,
        broker,
        settings: status.spec.clone().unwrap_or_default().into(),
        deleted: status.deleted,
        retries: status.retries,
        topics: topics.collect(),
    }
}
