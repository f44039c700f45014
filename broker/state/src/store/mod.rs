//! The key-value store that holds the derived state.
//!
//! The log is the source of truth: everything here can be rebuilt from a checkpoint and the log
//! after it. A `Batch` holds the changes of whole entries, and the `Frontier` that names the
//! last one. After a crash the store is therefore as of some applied entry, and the log is
//! applied again from there.
//!
//! Each feature's `keys` defines its records, and `docs/protocol/keys.md` shows their bytes.
//! Integers are big-endian, so that keys sort as numbers.

pub mod data_dir;
pub(crate) mod ids;
pub(crate) mod kv;
pub(crate) mod manifest;
pub(crate) mod memory;
pub mod prefix;
pub(crate) mod range_deletions;
pub(crate) mod rocks;
pub(crate) mod text;

pub(crate) use ids::ConsumerGroupId;
pub use ids::TopicId;
pub(crate) use kv::corrupt;
pub use kv::{Batch, Durable, Error, Family, Kv};
pub use memory::Memory;
pub use rocks::{Rocks, RocksConfig};
