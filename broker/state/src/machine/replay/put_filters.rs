//! `PutFilters`, which is applied as a `PutRollout` whose filters are all awaited.

use proto::v2::FilterExpression;
use proto::{ConsumerGroup, Topic};

use crate::machine::base::layout;
use crate::machine::rollouts::{FilterList, PutRollout};

/// Replaces the recorded filters of a subscription. An empty list ends its rollout. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutFilters {
    pub group: ConsumerGroup,
    pub topic: Topic,
    /// The oldest filter comes first.
    pub filters: Vec<FilterExpression>,
}

layout!(struct PutFilters { group, topic, filters });

impl From<PutFilters> for PutRollout {
    fn from(PutFilters { group, topic, filters }: PutFilters) -> Self {
        Self { group, topic, list: FilterList::awaited(filters) }
    }
}
