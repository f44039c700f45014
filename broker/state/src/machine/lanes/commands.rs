//! The commands of lanes. Their settings are options of the consumer group.

use proto::v2::FilterExpression;
use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};

use crate::machine::base::{TimerId, layout};

/// Changes how a consumer group and its lanes divide a topic. Returns `Done`, also if the change no
/// longer applies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeLanes {
    pub base: ConsumerGroup,
    pub topic: Topic,
    pub change: LaneChange,
}

layout! {
    struct ChangeLanes { base, topic, change }

    fn work(&self) -> usize {
        match &self.change {
            LaneChange::Return(step) => 1 + step.offsets.len() + step.copied.len(),
            LaneChange::Open { .. } | LaneChange::Close(_) | LaneChange::Tidy => 1,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LaneChange {
    /// Opens a closed lane, or replaces the filters of an open one's members.
    Open {
        lane: ConsumerGroup,
        filters: Vec<FilterExpression>,
    },
    /// Gives all later messages to the others. The lane is closing until it has returned its own.
    Close(ConsumerGroup),
    Return(LaneReturn),
    /// Finishes the closing lanes that have returned everything, and forgets the periods that
    /// everybody has passed.
    Tidy,
}

layout! {
    enum LaneChange as "change" {
        0 => Open { lane, filters },
        1 => Close(lane),
        2 => Return(step),
        3 => Tidy,
    }
}

/// Returns unfinished messages of a closing lane to its base.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LaneReturn {
    pub lane: ConsumerGroup,
    pub queue: QueueId,
    /// The lane's next offset moves here. The lists have all its messages on the way.
    pub next: QueueOffset,
    /// Those that are still unfinished are resent. If one is offloaded, the command is rejected.
    pub offsets: Vec<QueueOffset>,
    /// Offloaded messages, which the leader has resent with a copy each.
    pub copied: Vec<QueueOffset>,
}

layout!(struct LaneReturn { lane, queue, next, offsets, copied });

/// Makes waiting retries of a consumer group due at once. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HastenRetries {
    pub group: ConsumerGroup,
    pub timers: Vec<TimerId>,
}

layout! {
    struct HastenRetries { group, timers }

    fn work(&self) -> usize {
        self.timers.len()
    }
}

/// Frees the name of a deleted lane that has returned everything. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoveLane {
    pub lane: ConsumerGroup,
}

layout!(struct RemoveLane { lane });
