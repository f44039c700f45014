//! Keeps an offset of another history from skipping messages. See decision 51.
//!
//! A re-created topic, a restore and a failover each *fork* a queue: offsets that clients still hold
//! go to new messages. A number does not show its history, so the fence asks who presents it.
//!
//! A reader is *admitted* when it pulls from an offset that skips nothing, or that it has just looked
//! up. From then on all its offsets are believed. Until then, its pulls beyond the fork are sent
//! back, and such commits are refused. Forks and admissions are replicated, so every replica and
//! every later leader decides alike.

mod evidence;
mod lookups;
mod unrecorded;

use std::sync::{Mutex, MutexGuard};
use std::time::Instant;

use proto::{ConsumerGroup, QueueId, QueueOffset, Topic};
use proto::{hop_rpc::Reader, internal::Unpoisoned};

use super::OffsetOps;
use crate::machine::offsets::admissions::Admissions;
use crate::machine::offsets::forks::ForkCause;
use crate::machine::{AdmitReader, Command, CommitOffset};
use crate::operations::messages::Pull;
use crate::replica::Error;
use crate::store::Batch;
use evidence::Evidence;
use lookups::Lookups;

/// Tools read single messages as this consumer group, and keep no position.
const TOOLS_GROUP: &str = "TOOLS_CONSUMER";

/// The part of the evidence that is not replicated.
#[derive(Debug, Default)]
pub(super) struct Fence {
    pub(super) lookups: Lookups,
    /// Admissions after the forks of [`unrecorded`].
    unrecorded: Mutex<Admissions>,
}

impl Fence {
    fn unrecorded(&self) -> MutexGuard<'_, Admissions> {
        self.unrecorded.lock().unpoisoned()
    }
}

/// An offset as a reader presents it.
struct Claim<'a> {
    reader: &'a Reader,
    group: &'a ConsumerGroup,
    topic: &'a Topic,
    queue: QueueId,
    offset: QueueOffset,
}

/// Why an offset is not believed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Doubt {
    #[error(
        "the offset may belong to a deleted topic, or be from before a restore or a failover; pull from offset {resume_at} before committing"
    )]
    OtherHistory { resume_at: QueueOffset },
    #[error("the queue was re-created or restored; send a heartbeat before committing")]
    UnknownClient,
    #[error("the consumer was sent back, and has not pulled up to this offset since")]
    Unread,
}

/// Why a pull cannot be served as it is.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fenced {
    /// Its offset is right, but the next ones could not be told from those of another history.
    NeedsAdmission(Admission),
    Doubted(Doubt),
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Admission {
    command: AdmitReader,
    is_replicated: bool,
}

impl OffsetOps {
    /// `None` if the pull may be served. Only the leader may act on any other result.
    pub(crate) fn check_pull(&self, pull: &Pull, reader: &Reader) -> Result<Option<Fenced>, Error> {
        let Pull { group, topic, .. } = pull;
        let claim = Claim { reader, group, topic, queue: pull.queue, offset: pull.offset };
        let Some(evidence) = self.evidence(&claim)? else { return Ok(None) };

        if self.may_skip(&claim, &evidence) {
            return Ok(Some(Fenced::Doubted(evidence.doubt(reader))));
        }

        // Without a new message the reader cannot pass the fork, so a restore costs idle queues no entry.
        let is_idle = evidence.missed.is_some_and(|fork| {
            fork.cause == ForkCause::Restore && fork.common_end == evidence.queue_end
        });
        Ok(evidence.admission.filter(|_| !is_idle).map(Fenced::NeedsAdmission))
    }

    /// `None` if the commit may be stored.
    pub(crate) fn check_commit(
        &self,
        commit: &CommitOffset,
        reader: &Reader,
    ) -> Result<Option<Doubt>, Error> {
        let CommitOffset { group, topic, .. } = commit;
        let claim = Claim { reader, group, topic, queue: commit.queue, offset: commit.offset };
        let Some(evidence) = self.evidence(&claim)? else { return Ok(None) };

        let is_doubted = if reader.is_tool {
            // A consumer that has just reconnected can look like a tool, so a tool is believed
            // unless the whole consumer group has yet to come back from a restore.
            self.may_skip(&claim, &evidence) && self.unpassed_restore(&claim)?.is_some()
        } else {
            // Even at offset 0, such a consumer is working on messages of the deleted topic.
            let holds_deleted_messages = reader.has_pulled
                && evidence.missed.is_some_and(|fork| fork.cause == ForkCause::Deletion);
            holds_deleted_messages || self.may_skip(&claim, &evidence)
        };

        if is_doubted {
            return Ok(Some(evidence.doubt(reader)));
        }
        Ok((reader.commits_unread && claim.offset > evidence.safe_end).then_some(Doubt::Unread))
    }

    pub(crate) async fn admit(&self, admission: Admission, deadline: Instant) -> Result<(), Error> {
        if admission.is_replicated {
            let command = Command::AdmitReader(admission.command);
            return self.replica.propose(&command, deadline).await.map(drop);
        }

        let AdmitReader { reader, fork } = admission.command;
        let now = self.view.log_time();
        let mut never_written = Batch::default();
        self.fence.unrecorded().admit(&mut never_written, reader, fork, now);
        Ok(())
    }

    fn may_skip(&self, claim: &Claim<'_>, evidence: &Evidence) -> bool {
        evidence.missed.is_some()
            && claim.offset > evidence.safe_end
            && !self.fence.lookups.explains(evidence.topic, claim)
    }
}
