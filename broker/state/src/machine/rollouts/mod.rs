//! Rollouts: the filters of a subscription whose members disagree, and the messages that were set
//! aside meanwhile. `operations::rollouts` describes the mechanism.

pub(crate) mod commands;
mod filters;
mod keys;
mod offset_set;
mod state;

pub use commands::{PutRollout, SetAsideAction, UpdateSetAside};
pub use filters::{FilterList, FilterStatus, RecordedFilter, RolloutFilters};
pub(crate) use offset_set::OffsetSet;
pub use state::Rollout;
pub(crate) use state::Rollouts;
