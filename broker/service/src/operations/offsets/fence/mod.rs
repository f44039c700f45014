//! Keeps an offset of another history from skipping messages. See decision 51.
//!
//! A re-created topic, a restore and a failover each *fork* a queue: offsets that clients still hold
//! go to new messages. A number does not show its history, so the fence asks who presents it.
//!
//! 1. A reader is *admitted* when it pulls from an offset that skips nothing, or that was just looked
//!    up (`lookups`). From then on all its offsets are believed.
//! 2. Any other reader is believed too, unless there is evidence that it read the other history
//!    (`verdict`). A deletion records the topic's readers for that (`former_readers`).
//! 3. With such evidence, its pulls are sent back, and its commits are refused.
//!
//! A classic client is unknown on a new connection until its next heartbeat. If that leaves the case
//! open, its pulls are served, but admit nobody, and its commits wait.
//!
//! Forks, former readers and admissions are replicated, so every replica and every later leader
//! decides alike.

mod evidence;
mod former_readers;
mod lookups;
mod unrecorded;
mod verdict;

use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use proto::hop_rpc::Reader;
use proto::{ConsumerGroup, Queue, QueueId, QueueOffset, Topic};

use super::OffsetOps;
use crate::machine::offsets::admissions::Admissions;
use crate::machine::offsets::forks::ForkCause;
use crate::machine::{AdmitReader, Command, CommitOffset};
use crate::monitoring::guards::Guard;
use crate::operations::messages::Pull;
use crate::replica::Error;
use crate::replica::guards::Consumer;
use crate::store::Batch;
use evidence::Evidence;
use lookups::Lookups;
use verdict::{Grounds, Verdict};

/// Tools read single messages as this consumer group, and keep no position.
pub(crate) const TOOLS_GROUP: &str = "TOOLS_CONSUMER";

/// The part of the evidence that is not replicated.
#[derive(Debug, Default)]
pub(super) struct Fence {
    pub(super) lookups: Lookups,
    /// Admissions after the forks of [`unrecorded`].
    unrecorded: Mutex<Admissions>,
}

impl Fence {
    fn unrecorded(&self) -> MutexGuard<'_, Admissions> {
        self.unrecorded.lock()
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

impl<'a> Claim<'a> {
    fn of_pull(pull: &'a Pull, reader: &'a Reader) -> Self {
        let Pull { group, topic, .. } = pull;
        Self { reader, group, topic, queue: pull.queue, offset: pull.offset }
    }
}

/// Why an offset is not believed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Doubt {
    #[error(
        "the offset may belong to a deleted topic, or be from before a restore or a failover; pull from offset {resume_at} before committing"
    )]
    OtherHistory { resume_at: QueueOffset, grounds: Grounds },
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
        let claim = Claim::of_pull(pull, reader);
        let Some(evidence) = self.evidence(&claim)? else { return Ok(None) };

        let grounds_without_id = self.grounds_without_id(&claim, &evidence);
        let continues = reader.shares_offsets
            && grounds_without_id.is_none()
            && self.was_served(&claim, &evidence);
        let is_proven = continues || self.is_proven(&claim, &evidence);

        match evidence.verdict {
            _ if is_proven => {}
            Verdict::SentBack(grounds) => {
                return Ok(Some(Fenced::Doubted(evidence.sent_back(grounds))));
            }
            Verdict::Undecided if reader.expects_heartbeat => {
                if let Some(grounds) = grounds_without_id {
                    return Ok(Some(Fenced::Doubted(evidence.sent_back(grounds))));
                }
                if evidence.needs_order || evidence.may_escape || !self.replica.is_leader() {
                    return Ok(Some(Fenced::Doubted(Doubt::UnknownClient)));
                }
                self.fence.lookups.note_undecided(evidence.topic, &claim);
                return Ok(None);
            }
            Verdict::Undecided | Verdict::Believed => {}
        }

        Ok(evidence.admission(is_proven).map(Fenced::NeedsAdmission))
    }

    /// Reports that a pull has got the response for a doubt.
    pub(crate) fn note_doubted_pull(&self, pull: &Pull, reader: &Reader, doubt: Doubt) {
        let claim = Claim::of_pull(pull, reader);
        let topic = self.view.read(|state| state.catalog.topics.id(claim.topic));
        if let (Some(topic), Doubt::OtherHistory { .. }) = (topic, doubt) {
            self.fence.lookups.note_refusal(topic, &claim);
        }
        self.report("pull", &claim, doubt);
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
        if !self.replica.is_on(Guard::ReusedOffsets) {
            return Ok(None);
        }

        let is_proven = self.is_proven(&claim, &evidence);
        let doubt = match evidence.verdict {
            // A consumer that has just reconnected can look like a tool, so a tool is believed
            // unless the whole consumer group has yet to come back from a restore.
            Verdict::SentBack(grounds) if reader.is_tool => {
                let is_doubted = !is_proven && self.unpassed_restore(&claim)?.is_some();
                is_doubted.then(|| evidence.sent_back(grounds))
            }
            Verdict::SentBack(grounds) => {
                // Even at offset 0, such a consumer is working on messages of the deleted topic.
                let holds_deleted_messages = reader.has_pulled
                    && evidence.missed.is_some_and(|fork| fork.cause == ForkCause::Deletion);
                (holds_deleted_messages || !is_proven).then(|| evidence.sent_back(grounds))
            }
            // A client that uses the VIP channel commits over a connection without heartbeats. But so
            // does a former reader that has just reconnected, before its first pull.
            Verdict::Undecided => {
                let is_plausible = self.was_served(&claim, &evidence)
                    && (!reader.expects_heartbeat || self.last_pull(&claim) == Some(claim.offset));
                (!is_proven && !is_plausible).then_some(Doubt::UnknownClient)
            }
            Verdict::Believed => None,
        };

        let is_unread = reader.commits_unread && claim.offset > evidence.safe_end;
        Ok(doubt.or(is_unread.then_some(Doubt::Unread)))
    }

    /// Reports that a commit was refused.
    pub(crate) fn note_doubted_commit(&self, commit: &CommitOffset, reader: &Reader, doubt: Doubt) {
        let CommitOffset { group, topic, .. } = commit;
        let claim = Claim { reader, group, topic, queue: commit.queue, offset: commit.offset };
        self.report("commit", &claim, doubt);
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

    /// Whether the offset skips nothing, or was chosen in this history. While the guard is off, every
    /// reader is admitted, so that none is sent back when it is turned on again.
    fn is_proven(&self, claim: &Claim<'_>, evidence: &Evidence) -> bool {
        claim.offset <= evidence.safe_end
            || !self.replica.is_on(Guard::ReusedOffsets)
            || self.fence.lookups.explains(evidence, claim)
    }

    /// The evidence against an unknown reader that cannot be an admitted client: its connection is
    /// older than the fork, or it is ahead of its consumer group after a restore.
    fn grounds_without_id(&self, claim: &Claim<'_>, evidence: &Evidence) -> Option<Grounds> {
        let applies = claim.reader.expects_heartbeat && !evidence.has_admitted_clients;
        let fork = evidence.missed.filter(|_| applies)?;
        let is_older = evidence.has_old_connection;
        let is_ahead = self.last_pull(claim).is_some_and(|next| next < claim.offset);

        match fork.cause {
            ForkCause::Deletion => is_older.then_some(Grounds::Deletion),
            ForkCause::Restore => (is_older || is_ahead).then_some(Grounds::Restore),
        }
    }

    /// Whether admitted members of the consumer group have pulled up to the offset.
    fn was_served(&self, claim: &Claim<'_>, evidence: &Evidence) -> bool {
        evidence.is_group_admitted
            && self.last_pull(claim).is_some_and(|next| claim.offset <= next)
            && !self.fence.lookups.has_undecided(evidence.topic, claim)
    }

    /// The offset that the consumer group's last pull of the queue has led to.
    fn last_pull(&self, claim: &Claim<'_>) -> Option<QueueOffset> {
        self.pulled.next(claim.group, &Queue { topic: claim.topic.clone(), id: claim.queue })
    }

    fn report(&self, request: &str, claim: &Claim<'_>, doubt: Doubt) {
        let Claim { reader, group, topic, queue, offset } = *claim;
        let outcome = match doubt {
            Doubt::OtherHistory { resume_at, grounds } => {
                format!("is sent back to {resume_at}: {grounds}")
            }
            Doubt::UnknownClient => {
                "waits for the client's heartbeat: the queue was re-created or restored".to_owned()
            }
            Doubt::Unread => "is refused: the client has not read that far again".to_owned(),
        };
        let reason = format!("a {request} of offset {offset} in queue {queue} {outcome}");

        let client = self.clients.member_by_hash(group, reader.client);
        let consumer = Consumer { group, topic: Some(topic), client: client.as_ref() };
        self.replica.report_guard(Guard::ReusedOffsets, consumer, &reason);
    }
}
