//! The records of tiered storage. Applying never reads an object; see decision 37.

mod apply;
pub(crate) mod commands;
pub mod keys;
mod object;
mod state;

pub(crate) use apply::TierApplier;
pub use commands::{AdoptObjects, ForgetObjects, OpenTier, SkipBlocks};
pub use keys::Dropped;
pub(crate) use keys::TieredTopic;
pub use object::{Object, ObjectId, ObjectRecord, SkippedBlocks};
pub(crate) use state::TierState;
