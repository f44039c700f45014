//! Feature levels: the commands that may be proposed while replicas of two releases share a group.
//!
//! A replica stops at a command that it does not know, because skipping it would make its state
//! diverge. So each command has a *feature level*, and the group's level is part of the replicated
//! state. The leader raises it with [`RaiseLevel`] once every member reports support, and proposes
//! no command of a higher level before. The level never falls: a release that does not support it
//! refuses to start.
//!
//! A leader serves only at [`FLOOR`] or above, so code that proposes checks no level up to it. The
//! lower levels matter to the state machine, which replays old logs and follows a leader of 0.1.5.
//!
//! The first new command after a release raises [`LEVEL`] by one.

use std::sync::atomic::{AtomicU32, Ordering};

use bytes::{BufMut, BytesMut};

use super::codec::{DecodeError, Encoding, Input};

/// The highest feature level that this release supports. `docs/protocol/commands.md` lists the
/// commands of each level.
pub const LEVEL: u32 = proto::build_info::FEATURE_LEVEL;

/// The level of the oldest release that may be a peer. A leader raises its group to it before it
/// serves, without waiting for the members' reports.
pub const FLOOR: u32 = proto::wire::MIN_PEER_LEVEL;

const _: () = assert!(FLOOR <= LEVEL);

/// From this level on, a topic has read counts, and knows the consumer groups that read it.
pub(crate) const READ_COUNTS: u32 = 6;

/// From this level on, messages share in-flight records, and each consumer group has its own budget.
pub(crate) const SHARED_RECORDS: u32 = 2;

/// From this level on, consume queue entries have the checksum of their message.
pub(crate) const MESSAGE_CHECKSUMS: u32 = 6;

/// From this level on, a summary of the key index is written in steps, so the store may hold a part.
pub(crate) const PARTIAL_SUMMARIES: u32 = 6;

/// From this level on, a restored broker group reuses no id.
pub const HISTORIES: u32 = 7;

/// From this level on, every replica reads tickets that hold the whole topic id.
pub(crate) const WIDE_TICKETS: u32 = 9;

/// From this level on, a broker group can have a standby region.
pub const STANDBYS: u32 = 9;

/// From this level on, a skip names its blocks, and topics can be rebuilt from tiered objects.
pub const TIER_RECOVERY: u32 = 9;

/// From this level on, a specification is stored with one command, and a deletion leaves a tombstone.
pub const SPECS: u32 = 9;

/// Resent messages do not count against their topic's size limit.
pub(crate) const UNCOUNTED_COPIES: u32 = 10;

/// From this level on, keys are handed over at a change of placement, and a topic can deduplicate.
#[cfg(test)]
pub(crate) const PLACED_SENDS: u32 = 9;

/// From this level on, the forks of queues and the admissions of their readers are recorded.
pub(crate) const FORKS: u32 = 10;

/// From this level on, the messages of producers are counted, and a failover can be called off.
pub(crate) const SEND_TOTAL: u32 = 10;

/// From this level on, a repeat is told by its content, and a half message takes its key at its commit.
pub(crate) const EXACT_KEYS: u32 = 10;

/// From this level on, a topic can be traced.
pub(crate) const TRACES: u32 = 10;

/// From this level on, lifted quotas and missed deletions are recorded, so that others catch up.
pub const CATCH_UP: u32 = 10;

/// From this level on, the readers of a deleted topic are recorded.
#[cfg(test)]
pub(crate) const FORMER_READERS: u32 = 11;

/// From this level on, a known key with other content is a conflict, and not only with another body.
pub(crate) const CONTENT_CONFLICTS: u32 = 11;

/// From this level on, the unresolved transactions of a topic leave room for those of the others.
pub(crate) const TRANSACTION_SHARES: u32 = 12;

/// From this level on, topics and consumer groups can give up unread messages, and those are counted.
pub const EXPIRE_UNREAD: u32 = 12;

/// From this level on, a consumer group can wait for a topic's messages before it has an offset.
pub const KEEP_UNREAD: u32 = 12;

/// From this level on, every consumer group receives a FIFO topic in order, unless it has `ignore_order`.
pub(crate) const ORDERED_TOPICS: u32 = 12;

/// From this level on, every replica serves the route of a topic that is yet to be created on use.
pub const FUTURE_TOPICS: u32 = 12;

/// From this level on, a consumer group can be a lane, and a quota can name a user.
pub const LANES_AND_USER_QUOTAS: u32 = 12;

/// From this level on, the log can have gaps.
pub const LOG_GAPS: u32 = 12;

/// From this level on, the last activity of consumer groups is recorded.
pub const GROUP_ACTIVITY: u32 = 12;

/// From this level on, a block that is delivered again is no longer renewed for its former holder.
pub(crate) const ONE_RENEWER: u32 = 12;

/// From this level on, a message keeps its checksum through a timer, a transaction or a retry.
pub(crate) const KEPT_CHECKSUMS: u32 = 12;

/// Raises the group's feature level, unless it is already that high. Returns `Done`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaiseLevel {
    pub level: u32,
}

impl Encoding for RaiseLevel {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32(self.level);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let found = input.u32()?;
        let supported = supported_level();
        if found > supported {
            return Err(DecodeError::NewerLevel { found, supported });
        }
        Ok(Self { level: found })
    }
}

/// The supported level. Global because it is a property of the build; tests override it to simulate
/// another release.
static SUPPORTED_LEVEL: AtomicU32 = AtomicU32::new(LEVEL);

/// The highest feature level that this process supports.
pub fn supported_level() -> u32 {
    SUPPORTED_LEVEL.load(Ordering::Relaxed)
}

/// Makes this process behave like a release that supports `level`. For tests; call it before
/// anything starts.
pub fn override_supported_level(level: u32) {
    SUPPORTED_LEVEL.store(level, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::table::Command;

    #[test]
    fn a_level_that_this_release_does_not_understand_stops_it() {
        let level = LEVEL + 1;
        let bytes = Command::RaiseLevel(RaiseLevel { level }).encode().remove(0);
        let error = Command::decode(bytes).unwrap_err();
        assert_eq!(error, DecodeError::NewerLevel { found: level, supported: LEVEL });
        let text = error.to_string();
        assert!(
            text.contains(&format!("level {level}")) && text.contains(&format!("up to {LEVEL}")),
            "{text}"
        );
    }
}
