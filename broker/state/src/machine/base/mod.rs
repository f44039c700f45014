//! The types that every feature uses: encoding, feature levels, outcomes and limits.

pub(crate) mod codec;
pub(crate) mod core;
pub(crate) mod expiring;
pub(crate) mod fields;
pub(crate) mod hasher;
pub mod keys;
pub mod level;
pub mod limits;
pub(crate) mod outcome;
pub(crate) mod send_total;
pub mod trace;

pub(crate) use codec::{DecodeError, Encoding, Input};
pub(crate) use core::{ApplyContext, Core};
pub(crate) use expiring::{ExpiringTable, Schema};
pub(crate) use fields::{Field, layout};
pub(crate) use hasher::{Digest, DigestHasher};
pub(crate) use keys::frontier::Frontier;
pub use outcome::Outcome;
pub(crate) use outcome::{
    AckOutcome, AppendResult, Effect, Granted, LiteRejection, Location, RecallOutcome, Rejection,
    ScheduleResult, StoredOnce, TimerId,
};
