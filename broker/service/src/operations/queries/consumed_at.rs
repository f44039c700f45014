//! Searches the log for the time at which consumer groups finished a message, which the state does
//! not record.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use proto::{ConsumerGroup, QueueId, QueueOffset, Timestamp, Topic};
use raft::{LogIndex, Payload, ReadError, Reader};
use tokio::sync::Semaphore;

use crate::machine::{
    Ack, Command, CommitOffset, DeadLetter, Handle, ResetOffsets, ResetTo, tag_named,
};

/// Maximum bytes of the log searched after a message: a second or two of disk reads.
const MAX_SEARCH_BYTES: usize = 256 << 20;
/// Bytes per read.
const CHUNK: usize = 4 << 20;

/// One search at a time: any caller can start one, and it competes with sends for disk and CPU.
pub(crate) static SEARCHES: Semaphore = Semaphore::const_new(1);

/// The message and the consumer groups to search for.
#[derive(Debug)]
pub(crate) struct SearchTarget {
    pub(crate) topic: Topic,
    pub(crate) queue: QueueId,
    pub(crate) offset: QueueOffset,
    /// When it entered its queue.
    pub(crate) visible: Timestamp,
    pub(crate) groups: BTreeSet<ConsumerGroup>,
}

/// How a consumer group has got past a message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Passage {
    pub(crate) time: Timestamp,
    /// By a reset, and without consuming it before or after.
    pub(crate) is_skip: bool,
}

/// The first time at which each group acknowledged the message, committed past it, or dead-lettered
/// it; or else the reset that skipped it. Groups without a match are omitted. Searches the entries up to `applied`, with heavy
/// blocking I/O, and stops at `until`.
pub(super) fn first_consumed_at(
    log: &Reader,
    applied: LogIndex,
    mut wanted: SearchTarget,
    until: Instant,
) -> Result<BTreeMap<ConsumerGroup, Passage>, ReadError> {
    let names = ["Ack", "CommitOffset", "DeadLetter", "ResetOffsets"];
    let tags = names.map(|name| tag_named(name).expect("it is a command"));
    let mut found = BTreeMap::new();
    let mut searched = 0;
    let mut next = first_since(log, applied, wanted.visible);
    let goes_on = |searched| searched < MAX_SEARCH_BYTES && Instant::now() < until;
    while next <= applied && goes_on(searched) && !wanted.groups.is_empty() {
        let entries = log.entries(next, CHUNK)?;
        if entries.first().is_none_or(|first| first.log_id.index > applied) {
            break;
        }
        for entry in entries.into_iter().take_while(|entry| entry.log_id.index <= applied) {
            next = entry.log_id.index.next();
            let Payload::Batch(commands) = entry.payload else { continue };
            for command in commands {
                searched += command.bytes.len();
                if !command.bytes.first().is_some_and(|tag| tags.contains(tag)) {
                    continue;
                }
                let command = Command::decode(command.bytes)
                    .map_err(|_| ReadError::Malformed(entry.log_id.index))?;
                let time = Timestamp(entry.stamp);
                if let Command::ResetOffsets(reset) = &command {
                    wanted.follow_reset(reset, time, &mut found);
                }
                // After a skip, a commit passes the message although nobody has got it.
                if let Some(group) = wanted.consumed_by(&command)
                    && !found.contains_key(group)
                {
                    wanted.groups.remove(group);
                    found.insert(group.clone(), Passage { time, is_skip: false });
                }
            }
        }
    }
    Ok(found)
}

/// The first entry stamped at or after `time`. An unreadable entry counts as earlier.
fn first_since(log: &Reader, applied: LogIndex, time: Timestamp) -> LogIndex {
    let mut low = 0;
    let mut high = applied.0 + 1;
    while low < high {
        let middle = low + (high - low) / 2;
        let entries = log.entries(LogIndex(middle), 0).unwrap_or_default();
        match entries.first() {
            Some(entry) if time.0 <= entry.stamp => high = middle,
            _ => low = middle + 1,
        }
    }
    LogIndex(low)
}

impl SearchTarget {
    /// Records a reset past the message, and forgets that at a reset back to it.
    fn follow_reset(
        &self,
        reset: &ResetOffsets,
        time: Timestamp,
        found: &mut BTreeMap<ConsumerGroup, Passage>,
    ) {
        if reset.topic != self.topic || !self.groups.contains(&reset.group) {
            return;
        }

        for (_, to) in reset.queues.iter().filter(|(queue, _)| *queue == self.queue) {
            let passes = match *to {
                ResetTo::Begin => false,
                // One in the same millisecond may have come before the message.
                ResetTo::End => self.visible < time,
                ResetTo::Offset(offset) => self.offset < offset,
            };
            if passes {
                found.entry(reset.group.clone()).or_insert(Passage { time, is_skip: true });
            } else {
                found.remove(&reset.group);
            }
        }
    }

    fn consumed_by<'a>(&self, command: &'a Command) -> Option<&'a ConsumerGroup> {
        let same = |handle: &Handle| (handle.queue, handle.offset) == (self.queue, self.offset);
        let (group, topic, done) = match command {
            Command::Ack(Ack { group, topic, handles }) => (group, topic, handles.iter().any(same)),
            Command::DeadLetter(DeadLetter { group, topic, handle }) => {
                (group, topic, same(handle))
            }
            Command::CommitOffset(CommitOffset { group, topic, queue, offset }) => {
                (group, topic, *queue == self.queue && self.offset < *offset)
            }
            _ => return None,
        };
        (done && *topic == self.topic && self.groups.contains(group)).then_some(group)
    }
}
