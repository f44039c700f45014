//! Collects the forks of a queue, and the admissions of one of its readers.

use proto::hop_rpc::Reader;
use proto::{QueueOffset, Timestamp, lite::is_lite, tag_hash};

use super::{Admission, Claim, Doubt, TOOLS_GROUP};
use crate::machine::offsets::admissions::{Admissions, ReaderKey};
use crate::machine::offsets::forks::Fork;
use crate::machine::{AdmitReader, State};
use crate::operations::offsets::OffsetOps;
use crate::replica::Error;
use crate::store::TopicId;

pub(super) struct Evidence {
    pub(super) topic: TopicId,
    pub(super) queue_end: QueueOffset,
    /// The first fork that the reader may have missed, and whose other history may have had the offset.
    pub(super) missed: Option<Fork>,
    /// No offset up to this one skips a new message that the reader's consumer group needs.
    pub(super) safe_end: QueueOffset,
    /// `None` if the reader's admission is up to date.
    pub(super) admission: Option<Admission>,
    resume_at: QueueOffset,
    has_admitted_clients: bool,
}

impl Evidence {
    pub(super) fn doubt(&self, reader: &Reader) -> Doubt {
        // Go and Java 4 reconnect without a heartbeat. Sending an admitted client back would repeat
        // all that it has consumed since the fork.
        if reader.expects_heartbeat && self.has_admitted_clients {
            Doubt::UnknownClient
        } else {
            Doubt::OtherHistory { resume_at: self.resume_at }
        }
    }
}

impl OffsetOps {
    /// `None` if the queue has one history, or does not exist.
    pub(super) fn evidence(&self, claim: &Claim<'_>) -> Result<Option<Evidence>, Error> {
        if !self.view.read(|state| state.may_have_forked(claim.topic, claim.queue))
            || is_lite(claim.queue)
            || claim.group.as_str() == TOOLS_GROUP
        {
            return Ok(None);
        }

        let unrecorded = self.unrecorded_fork(claim)?;
        Ok(self.view.read(|state| collect(state, &self.fence.unrecorded(), claim, unrecorded)))
    }
}

/// `None` if the queue has no fork, or does not exist.
fn collect(
    state: &State,
    in_memory: &Admissions,
    claim: &Claim<'_>,
    unrecorded: Option<Fork>,
) -> Option<Evidence> {
    // 1. List the queue's forks.
    let Claim { reader, group, topic: name, queue, offset } = *claim;
    let topic = state.catalog.topics.id(name)?;
    let mut forks = state.forks.of_queue(name, topic, queue);
    forks.extend(unrecorded);
    let last_fork = forks.iter().map(|fork| fork.time).max()?;

    // A broadcasting reader keeps its own offsets, so those of its consumer group prove nothing.
    let held = state.topic(name)?.offsets(queue)?;
    let committed = state.committed_offset(group, name, queue).filter(|_| !reader.broadcasts);

    // 2. Find the forks after the reader's last admission whose other history may have had the
    // offset. The one with the shortest common part decides, so that nothing is skipped.
    let keys = ReaderKeys::of(claim, topic, committed.is_some());
    let passed = keys.last_passed_fork(&state.admissions, in_memory);
    forks.retain(|fork| Some(fork.time) > passed && fork.other_end.is_none_or(|end| offset <= end));
    let mut missed = forks.into_iter().min_by_key(|fork| fork.common_end);

    // After a failover that was called off, only the committed offset is known to skip nothing.
    if let Some(fork) = &mut missed
        && state.forks.has_resumed()
        && let Some(committed) = committed
    {
        fork.common_end = fork.common_end.min(committed);
    }
    let common_end = missed.map_or(held.start, |fork| fork.common_end.max(held.start));

    // 3. Choose where a doubted reader resumes. A consumer group that read the topic before the
    // fork, but never committed, starts over.
    let subscribed_at = state.subscribed_since(group, name).filter(|_| !reader.broadcasts);
    let starts_over = missed.is_some_and(|fork| subscribed_at.is_some_and(|time| time < fork.time));
    let start = if starts_over { held.start } else { common_end };

    // 4. Prepare the reader's admission. It is replicated only if the last fork is recorded.
    let own = keys.own;
    let is_replicated = unrecorded.is_none_or(|fork| fork.time < last_fork);
    let admissions = if is_replicated { &state.admissions } else { in_memory };
    let is_current = admissions.is_current(own, last_fork, state.log_time());
    let command = AdmitReader { reader: own, fork: last_fork };

    Some(Evidence {
        topic,
        queue_end: held.end,
        missed,
        safe_end: common_end.max(committed.unwrap_or_default()),
        admission: (!is_current).then_some(Admission { command, is_replicated }),
        resume_at: committed.unwrap_or(start),
        has_admitted_clients: state.admissions.has_clients(own) || in_memory.has_clients(own),
    })
}

/// The keys under which a reader may have been admitted.
struct ReaderKeys {
    /// The key of a new admission: that of the client, or else of its connection. A reader without
    /// any identity has the key of its whole consumer group.
    own: ReaderKey,
    /// A client may have been admitted by its connection, before its first heartbeat.
    connection: Option<ReaderKey>,
    /// Set if the reader speaks for its whole consumer group.
    whole_group: Option<ReaderKey>,
}

impl ReaderKeys {
    fn of(claim: &Claim<'_>, topic: TopicId, group_has_committed: bool) -> Self {
        let reader = claim.reader;
        let group = tag_hash(claim.group.as_str());
        let key = |is_client, id| ReaderKey { topic, queue: claim.queue, group, is_client, id };

        let connection = key(false, reader.connection);
        let own = if reader.client == 0 { connection } else { key(true, reader.client) };
        let speaks_for_group = reader.is_tool || (reader.shares_offsets && !group_has_committed);

        Self {
            own,
            connection: (reader.connection != 0).then_some(connection),
            whole_group: speaks_for_group.then_some(own.of_whole_group()),
        }
    }

    /// The time of the last fork that the reader has passed under any of its keys.
    fn last_passed_fork(
        &self,
        replicated: &Admissions,
        in_memory: &Admissions,
    ) -> Option<Timestamp> {
        let keys = [Some(self.own), self.connection, self.whole_group];
        let last_passed = |key| replicated.last_fork(key).max(in_memory.last_fork(key));
        keys.into_iter().flatten().filter_map(last_passed).max()
    }
}
