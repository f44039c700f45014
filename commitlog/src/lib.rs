//! The replicated log as files: append, read, sync, truncate, purge, recover.
//!
//! This crate deals in bytes, indexes and terms. It has no notion of messages, Raft or async.
//!
//! ```text
//!   removed     purged        committed     synced       written      end
//!  ───┼───────────┼──────────────┼────────────┼────────────┼───────────┼──▶ log offset
//!     oldest      not needed     never        on the       in the      accepted,
//!     file        by consensus   truncated    disk         page cache  readable
//! ```
//!
//! An append is accepted in memory, where it gets its offset and is readable at once. The log
//! thread writes all queued appends, syncs once, and then runs their callbacks. Sealed segments are
//! read zero-copy through memory maps; data that may still change is read from memory or copied.
//!
//! Invariants:
//! - positions depend only on the entries and the segment size, so replicas have identical bytes;
//! - nothing is reported durable before its sync returns, and a failed sync is fatal;
//! - a segment that has a successor is fully durable;
//! - segments may be removed among the purged entries, which leaves a [`Gap`]; an absent segment
//!   that no record explains is an error;
//! - a torn tail is truncated; corruption in synced data is an error, never the end of the log.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod adopt;
mod bug;
mod cache;
mod chunk;
mod config;
mod cursor;
mod disk;
mod error;
mod fault_disk;
mod file_disk;
mod frame;
mod gap;
mod hard_state;
mod header;
mod identity;
pub mod inspect;
mod job;
mod layout;
mod log;
mod lookup;
mod mmap;
mod open;
mod open_segments;
mod pin;
pub mod position;
mod ranges;
mod reader;
mod record;
mod recovery;
mod remove;
mod repair;
mod replace;
mod salvage;
mod scrub;
mod segment;
mod shared;
mod sim;
mod spans;
mod spares;
mod tail;
mod transfer;
mod truncate;
mod verify;
mod write_batch;
mod writer;

pub use adopt::{adopt_segment, set_group};
pub use bug::{Bug, FAULT_INJECTION};
pub use chunk::{ChunkVerifier, EntryInfo};
pub use config::{Config, Flush, InvalidConfig};
pub use disk::{DirLock, Disk, DiskFile};
pub use error::{Check, Error};
pub use fault_disk::{DiskFault, FaultDisk};
pub use file_disk::FileDisk;
pub use gap::Gap;
pub use hard_state::VOTE_LEN;
pub use header::{incoming_name, segment_name};
pub use identity::{BootId, GroupId, Identity};
pub use job::{Done, Replacement};
pub use layout::{FRAME_HEADER, SEGMENT_HEADER};
pub use log::CommitLog;
pub use mmap::release_program_pages;
pub use open::{Recovered, TornTail};
pub use pin::Pin;
pub use ranges::{CheckedRange, ReadMode};
pub use reader::Reader;
pub use record::{Frame, Kind, Record};
pub use remove::Removable;
pub use repair::{RepairCopy, VerifiedCopy, repair_closed};
pub use salvage::{Patch, Salvage, Salvaged};
pub use scrub::{Checksum, Scrub};
pub use shared::{State, SyncStats};
pub use sim::{Fault, Loss, SimDisk};
pub use spans::Spans;
pub use verify::{Extent, SegmentLinks, check_segment};
pub use writer::{ManualWriter, Writer};
