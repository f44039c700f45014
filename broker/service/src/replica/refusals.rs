//! The topics whose sends this leader refuses for lack of space. The retention task decides them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;
use proto::Topic;
use raft::LogOffset;
use tracing::{info, warn};

use super::disk::{WORKING_SEGMENTS, rounded_size};
use super::{Error, Replica};
use crate::machine::State;

#[derive(Debug, Default)]
pub struct Refusals {
    /// Spares sends the lock while no topic is refused.
    has_any: AtomicBool,
    reasons: RwLock<Reasons>,
}

/// Each text names the limit, the cause and the remedies.
#[derive(Debug, Default)]
pub(crate) struct Reasons {
    pub(crate) by_topic: BTreeMap<Topic, Arc<str>>,
    /// For the other topics, while the disk is full.
    pub(crate) full_disk: Option<Arc<str>>,
}

impl Refusals {
    pub fn of(&self, topic: &Topic) -> Option<Arc<str>> {
        if !self.has_any.load(Ordering::Relaxed) {
            return None;
        }
        self.reasons.read().by_topic.get(topic).cloned()
    }

    pub fn topics(&self) -> Vec<Topic> {
        self.reasons.read().by_topic.keys().cloned().collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::Relaxed)
    }

    /// Replaces all refusals, and logs those that begin or end.
    pub(crate) fn set(&self, new: Reasons) {
        let mut reasons = self.reasons.write();
        for (topic, reason) in &new.by_topic {
            if !reasons.by_topic.contains_key(topic) {
                warn!(%topic, "sends are refused: {reason}");
            }
        }
        for topic in reasons.by_topic.keys().filter(|topic| !new.by_topic.contains_key(*topic)) {
            info!(%topic, "sends are no longer refused by this node");
        }

        self.has_any.store(!new.by_topic.is_empty(), Ordering::Relaxed);
        *reasons = new;
    }
}

impl Replica {
    /// Fails if there is no space for the messages of a topic.
    pub(crate) fn check_space(&self, topic: &Topic) -> Result<(), Error> {
        if let Some(reason) = self.refusals.of(topic) {
            return Err(Error::NoSpace(reason));
        }
        if !self.disk.is_full() {
            return Ok(());
        }

        let explained = self.refusals.reasons.read().full_disk.clone();
        let unexplained = || self.disk.describe_shortage(self.log_bytes()).into();
        Err(Error::NoSpace(explained.unwrap_or_else(unexplained)))
    }

    /// Says which disk limit is reached, and whether the log is the cause.
    pub(crate) fn disk_shortage(&self) -> String {
        let log_bytes = self.log_bytes();
        let mut text = self.disk.describe_shortage(log_bytes);

        let (kept, segment) =
            self.view.read(|state| (state.kept_segments().len(), state.segment()));
        let dead = log_bytes.saturating_sub(kept as u64 * segment);
        if dead > WORKING_SEGMENTS * segment {
            text += &format!(
                "; {} are about to be freed, which waits for a running snapshot transfer or backup",
                rounded_size(dead)
            );
        }
        text
    }

    /// The end of this replica's log.
    pub(crate) fn log_end(&self) -> LogOffset {
        self.group.log_span().map_or(LogOffset(0), |span| span.end)
    }

    /// The size of this replica's segment files.
    pub fn log_bytes(&self) -> u64 {
        let segment = self.view.read(State::segment);
        self.group.log_bytes().next_multiple_of(segment)
    }
}
