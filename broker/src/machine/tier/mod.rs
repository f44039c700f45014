//! The records of tiered storage. Applying never reads an object; see decision 37.

mod apply;
pub(crate) mod commands;
pub(crate) mod keys;
mod object;
mod state;

pub(crate) use apply::TierApplier;
pub(crate) use commands::{AdoptObjects, ForgetObjects, OpenTier, SkipBlocks};
pub(crate) use keys::{Dropped, TieredTopic};
pub(crate) use object::{Object, ObjectId, ObjectRecord, SkippedBlocks};
pub(crate) use state::TierState;
