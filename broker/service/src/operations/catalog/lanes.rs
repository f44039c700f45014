//! Refuses the changes of consumer groups that would break a lane or its base.

use prost::Message as _;
use proto::admin::GroupOptions;
use proto::{ConsumerGroup, queues};

use super::CatalogOps;
use crate::machine::base::level;
use crate::machine::lanes::Lane;
use crate::machine::{PutGroupSpec, State};
use crate::replica::Error;

/// Maximum lanes of one base. Each is evaluated for every message that the base reads.
const MAX_LANES: usize = 16;
const ORDERED_OR_BOUND: &str =
    "neither a lane nor its base can be ordered, or be bound to lite topics";

impl CatalogOps {
    /// A copy from another broker group was checked there.
    pub(crate) fn check_lanes(&self, put: &PutGroupSpec) -> Result<(), Error> {
        match self.view.read(|state| conflict(state, put)).filter(|_| !put.is_copy) {
            Some(why) => Err(Error::BadSetting { field: "lane", why }),
            None => Ok(()),
        }
    }
}

fn conflict(state: &State, put: &PutGroupSpec) -> Option<&'static str> {
    let group = &put.group;
    let stored = state.catalog.lanes.get(group);
    let old = stored.filter(|lane| !lane.is_deleted);
    let new = match &put.options {
        Some(options) => Lane::of(&GroupOptions::decode(&options.value[..]).ok()?),
        None => old.cloned(),
    };

    if let Some(stored) = stored
        && new.as_ref().is_none_or(|new| new.base != stored.base)
    {
        if !stored.is_deleted {
            return Some("a lane keeps its base until it is deleted");
        }
        if state.lane_has_messages(group) {
            return Some(
                "the deleted lane of this name is still returning its messages; try again",
            );
        }
    }

    let is_fifo = put.config.as_ref().is_some_and(|config| config.value.fifo);
    let is_bound = put.attributes.as_ref().is_some_and(|part| part.value.bind_topic.is_some());
    if (is_fifo || is_bound) && (new.is_some() || lane_count(state, group) > 0) {
        return Some(ORDERED_OR_BOUND);
    }

    new_lane_conflict(state, put, &new.filter(|_| old.is_none())?.base)
}

fn new_lane_conflict(
    state: &State,
    put: &PutGroupSpec,
    base: &ConsumerGroup,
) -> Option<&'static str> {
    let group = &put.group;
    let is_fifo = |group| state.group(group).is_some_and(|config| config.fifo);
    let topics = |group| {
        let subscribed = state.all_progress(group).map(|(topic, _)| topic);
        subscribed.filter(|topic| !queues::is_internal(topic))
    };

    if state.level() < level::LANES_AND_USER_QUOTAS {
        Some("needs feature level 12; upgrade all replicas of the broker group first")
    } else if state.catalog.lanes.get(base).is_some() || lane_count(state, group) > 0 {
        Some("a consumer group cannot be a lane and have lanes of its own")
    } else if lane_count(state, base) >= MAX_LANES {
        Some("the base has 16 lanes, which is the limit")
    } else if is_fifo(base) || topics(base).any(|topic| state.needs_order(base, topic)) {
        Some("the base consumes in order, which a lane would break")
    } else if (is_fifo(group) && put.config.is_none())
        || state.bound_topic(base).or(state.bound_topic(group)).is_some()
    {
        Some(ORDERED_OR_BOUND)
    } else if state.catalog.lanes.get(group).is_none() && topics(group).next().is_some() {
        Some("this consumer group has consumed, and a lane starts without offsets; delete it first")
    } else {
        None
    }
}

fn lane_count(state: &State, base: &ConsumerGroup) -> usize {
    state.catalog.lanes.of_base(base).filter(|(_, lane)| !lane.is_deleted).count()
}
