//! Collects the forks of a queue, and what they have on record about one of its readers.

use std::time::Duration;

use proto::{QueueOffset, Timestamp, lite::is_lite, tag_hash};

use super::verdict::{Grounds, Record, Verdict, judge};
use super::{Admission, Claim, Doubt, TOOLS_GROUP};
use crate::machine::offsets::admissions::{Admissions, ReaderKey};
use crate::machine::offsets::forks::{Fork, ForkCause};
use crate::machine::offsets::former_readers::FormerReader;
use crate::machine::{AdmitReader, State};
use crate::operations::offsets::OffsetOps;
use crate::replica::Error;
use crate::store::TopicId;

pub(super) struct Evidence {
    pub(super) topic: TopicId,
    /// The most severe one of the forks that the reader has missed.
    pub(super) verdict: Verdict,
    /// The fork that a doubted reader goes back to.
    pub(super) missed: Option<Fork>,
    /// No offset up to this one skips a new message that the reader's consumer group needs.
    pub(super) safe_end: QueueOffset,
    /// The reader's consumer group has a committed offset that applies to it.
    pub(super) has_commit: bool,
    pub(super) is_group_admitted: bool,
    /// Some member was admitted by its client id, and may be back on another connection.
    pub(super) has_admitted_clients: bool,
    /// The reader is unknown, and its connection is older than the last fork.
    pub(super) has_old_connection: bool,
    /// A pull from the wrong offset would reorder messages, even if it is sent back later.
    pub(super) needs_order: bool,
    /// No list names the readers, so one that passes the deleted topic's end cannot be found again.
    pub(super) may_escape: bool,
    resume_at: QueueOffset,
    /// Each is `None` if it is up to date.
    own_admission: Option<Admission>,
    group_admission: Option<Admission>,
    /// Some fork tells the members of the consumer group apart.
    judges_members: bool,
    /// The reader is unknown, and its client id may be on a list.
    may_be_listed: bool,
}

impl Evidence {
    pub(super) fn sent_back(&self, grounds: Grounds) -> Doubt {
        Doubt::OtherHistory { resume_at: self.resume_at, grounds }
    }

    /// The admission that a pull needs before it is served.
    pub(super) fn admission(&self, is_proven: bool) -> Option<Admission> {
        // Admitting this connection would also admit its client, which may be a former reader.
        let awaits_heartbeat = self.may_be_listed && !is_proven;
        if self.judges_members && !awaits_heartbeat {
            self.own_admission
        } else {
            self.group_admission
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
        let topic = self.view.read(|state| state.catalog.topics.id(claim.topic));
        let has_undecided = topic.is_some_and(|id| self.fence.lookups.has_undecided(id, claim));
        let connection_age = Duration::from_millis(claim.reader.connection_age_ms);
        let connected_at =
            (!connection_age.is_zero()).then(|| self.view.now().minus(connection_age));
        let collect = |is_new| {
            let queue = ForkedQueue { unrecorded, is_new, has_undecided, connected_at };
            self.view.read(|state| collect(state, &self.fence.unrecorded(), claim, queue))
        };

        // The queue's age is read from the store, so only if it can change the verdict.
        let evidence = collect(true);
        let depends_on_age = evidence.as_ref().is_some_and(|found| found.missed.is_some());
        if depends_on_age && !self.is_new_queue(claim)? {
            return Ok(collect(false));
        }
        Ok(evidence)
    }

    fn is_new_queue(&self, claim: &Claim<'_>) -> Result<bool, Error> {
        let first = QueueOffset(0);
        let has_first = self.view.queue_range(claim.topic, claim.queue)?.start == first;
        Ok(has_first && self.is_recent(claim, first)?)
    }
}

/// What the state does not tell about a queue.
#[derive(Clone, Copy)]
struct ForkedQueue {
    unrecorded: Option<Fork>,
    /// Its first message is recent, or it has none yet.
    is_new: bool,
    /// A pull of the reader's consumer group was just served without a verdict.
    has_undecided: bool,
    /// When an unknown reader's connection was opened.
    connected_at: Option<Timestamp>,
}

/// `None` if the queue has no fork, or does not exist.
fn collect(
    state: &State,
    in_memory: &Admissions,
    claim: &Claim<'_>,
    forked: ForkedQueue,
) -> Option<Evidence> {
    // 1. List the queue's forks.
    let Claim { reader, group, topic: name, queue, offset } = *claim;
    let topic = state.catalog.topics.id(name)?;
    let mut forks = state.forks.of_queue(name, topic, queue);
    forks.extend(forked.unrecorded);
    let last_fork = forks.iter().map(|fork| fork.time).max()?;

    // A broadcasting reader keeps its own offsets, so those of its consumer group prove nothing.
    let held = state.topic(name)?.offsets(queue)?;
    let committed = state.committed_offset(group, name, queue).filter(|_| !reader.broadcasts);

    let has_old_connection = forked.connected_at.is_some_and(|time| time < last_fork);
    let may_continue_group = committed.is_none() && !has_old_connection;
    let keys = ReaderKeys::of(claim, topic, may_continue_group);
    let last_passed = |key| state.admissions.last_fork(key).max(in_memory.last_fork(key));
    let passed = keys.all().filter_map(last_passed).max();
    let passed_by_group = last_passed(keys.own.of_whole_group());

    let is_listed = state.forks.former_readers(name).map(|list| list.has_group(keys.own.group));
    let has_restore = forks.iter().any(|fork| fork.cause == ForkCause::Restore);

    // 2. Judge the forks after the reader's last admission whose other history may have had the
    // offset. The one with the shortest common part decides where it goes, so that nothing is skipped.
    // A reader that was served without a verdict can have carried a stale offset past any end.
    let record = |fork: &Fork| record_of(state, claim, fork, forked.is_new);
    let may_be_stale = |fork: &Fork| match record(fork) {
        Record::Client => true,
        _ if forked.has_undecided => true,
        _ => fork.other_end.is_none_or(|end| offset <= end),
    };
    forks.retain(|fork| Some(fork.time) > passed && may_be_stale(fork));
    let verdict_of =
        |fork: &Fork| judge(reader, fork.cause, record(fork), passed_by_group >= Some(fork.time));
    let verdict = forks.iter().map(verdict_of).max().unwrap_or(Verdict::Believed);
    let doubted = forks.iter().filter(|fork| verdict_of(fork) != Verdict::Believed);
    let mut missed = doubted.min_by_key(|fork| fork.common_end).copied();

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

    // 4. Prepare the admissions. They are replicated only if the last fork is recorded. Without a new
    // message no reader can pass a restore, so that costs idle queues no entry.
    let is_replicated = forked.unrecorded.is_none_or(|fork| fork.time < last_fork);
    let admissions = if is_replicated { &state.admissions } else { in_memory };
    let first_missed = forks.iter().min_by_key(|fork| fork.common_end);
    let is_idle = first_missed
        .is_some_and(|fork| fork.cause == ForkCause::Restore && fork.common_end == held.end);
    let admission = |reader| {
        let is_due = !is_idle && !admissions.is_current(reader, last_fork, state.log_time());
        let command = AdmitReader { reader, fork: last_fork };
        is_due.then_some(Admission { command, is_replicated })
    };

    // A short job never shows its client id, and must not wait for days.
    let has_admitted_clients =
        state.admissions.has_clients(keys.own) || in_memory.has_clients(keys.own);
    let may_escape = is_listed.is_none()
        && missed.is_some_and(|fork| fork.cause == ForkCause::Deletion)
        && (forked.is_new || has_admitted_clients && !reader.shares_offsets);

    Some(Evidence {
        topic,
        verdict,
        missed,
        safe_end: common_end.max(committed.unwrap_or_default()),
        has_commit: committed.is_some(),
        is_group_admitted: passed_by_group >= Some(last_fork),
        has_admitted_clients,
        has_old_connection,
        needs_order: has_restore && reader.is_push && state.is_ordered_group(group, name),
        may_escape,
        resume_at: committed.unwrap_or(start),
        own_admission: admission(keys.own),
        group_admission: admission(keys.own.of_whole_group()),
        judges_members: has_restore || is_listed != Some(false),
        may_be_listed: !has_restore && is_listed == Some(true) && reader.client == 0,
    })
}

fn record_of(state: &State, claim: &Claim<'_>, fork: &Fork, is_new_queue: bool) -> Record {
    if fork.cause == ForkCause::Restore {
        return Record::Unknown;
    }

    let reader =
        FormerReader { group: tag_hash(claim.group.as_str()), client: claim.reader.client };
    match state.forks.former_readers(claim.topic) {
        Some(list) if reader.client != 0 && list.contains(reader) => Record::Client,
        Some(list) if is_new_queue && list.has_group(reader.group) => Record::Group,
        Some(list) if reader.client == 0 && list.has_group(reader.group) => Record::Members,
        Some(_) => Record::Clear,
        None => Record::Unknown,
    }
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
    fn of(claim: &Claim<'_>, topic: TopicId, may_continue_group: bool) -> Self {
        let reader = claim.reader;
        let group = tag_hash(claim.group.as_str());
        let key = |is_client, id| ReaderKey { topic, queue: claim.queue, group, is_client, id };

        let connection = key(false, reader.connection);
        let own = if reader.client == 0 { connection } else { key(true, reader.client) };
        let speaks_for_group = reader.is_tool || (reader.shares_offsets && may_continue_group);

        Self {
            own,
            connection: (reader.connection != 0).then_some(connection),
            whole_group: speaks_for_group.then_some(own.of_whole_group()),
        }
    }

    fn all(&self) -> impl Iterator<Item = ReaderKey> {
        [Some(self.own), self.connection, self.whole_group].into_iter().flatten()
    }
}
