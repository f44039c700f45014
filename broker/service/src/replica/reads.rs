//! Read index rounds. When one has succeeded, the replica has applied every entry that was
//! committed before it began. All pulls that arrived before then share it.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Topic, hop_rpc::Conflicts};
use tokio::{sync::Notify, time::timeout_at};

use crate::settings::Reads;

/// No pull is served from a state that may lack entries which were committed this long ago.
pub(crate) const MAX_STALENESS: Duration = Duration::from_secs(2);
/// A pull that is not confirmed in this time goes to the leader, within a client's 3 s.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Rounds stop this long after the last pull began. Above the longest wait of a pull.
const IDLE_AFTER: Duration = Duration::from_secs(60);

/// The number of a read index round.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReadIndexRound(u64);

#[derive(Debug)]
pub(crate) struct ReplicaReads {
    state: Mutex<State>,
    /// Asks the task for a round.
    pub(crate) wanted: Notify,
    ended: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// `read.mode` is not `leader`.
    is_enabled: bool,
    last_used: Option<Instant>,
    started: ReadIndexRound,
    confirmed: ReadIndexRound,
    /// When the last successful round began.
    current_at: Option<Instant>,
    /// The leader responds, and this replica cannot get as far.
    is_behind: bool,
    conflicts_version: u64,
    /// By consumer group, the topics for which its members have different filters.
    conflicts: HashMap<ConsumerGroup, HashSet<Topic>>,
}

impl State {
    fn is_fresh(&self) -> bool {
        self.current_at.is_some_and(|at| at.elapsed() < MAX_STALENESS)
    }
}

impl ReplicaReads {
    pub(crate) fn new(mode: Reads) -> Self {
        let reads = Self { state: Mutex::default(), wanted: Notify::new(), ended: Notify::new() };
        reads.set_mode(mode);
        reads
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(super) fn set_mode(&self, mode: Reads) {
        self.lock().is_enabled = mode != Reads::Leader;
    }

    /// Keeps periodic rounds running.
    pub(crate) fn note_use(&self) {
        let mut state = self.lock();
        if state.is_enabled && state.last_used.replace(Instant::now()).is_none() {
            self.wanted.notify_one();
        }
    }

    /// Whether the state is recent enough for reads that need no round of their own.
    pub(crate) fn is_fresh(&self) -> bool {
        let state = self.lock();
        state.is_enabled && state.is_fresh()
    }

    /// Whether a follower can expect rounds to succeed.
    pub(crate) fn is_serving(&self) -> bool {
        let state = self.lock();
        state.is_enabled && !state.is_behind
    }

    pub(crate) fn has_conflict(&self, group: &ConsumerGroup, topic: &Topic) -> bool {
        self.lock().conflicts.get(group).is_some_and(|topics| topics.contains(topic))
    }

    /// The first round that begins after this call.
    pub(crate) fn next_round(&self) -> ReadIndexRound {
        ReadIndexRound(self.lock().started.0 + 1)
    }

    /// Waits until this round or a later one has succeeded, and recently. False if none does.
    pub(crate) async fn confirm(&self, round: ReadIndexRound, deadline: Instant) -> bool {
        let deadline = deadline.min(Instant::now() + CONFIRM_TIMEOUT);
        loop {
            let ended = self.ended.notified();
            match &*self.lock() {
                state if state.confirmed >= round && state.is_fresh() => return true,
                state if state.is_behind => return false,
                // It is in progress, or has failed and is repeated.
                state if state.started >= round && state.started > state.confirmed => {}
                _ => self.wanted.notify_one(),
            }
            if timeout_at(deadline.into(), ended).await.is_err() {
                return false;
            }
        }
    }

    /// Whether rounds may stop until the next pull.
    pub(crate) fn pause_if_idle(&self) -> bool {
        let mut state = self.lock();
        state.last_used.take_if(|at| at.elapsed() > IDLE_AFTER);
        state.last_used.is_none()
    }

    /// Returns the version of the known conflicts.
    pub(crate) fn begin_round(&self) -> u64 {
        let mut state = self.lock();
        state.started.0 += 1;
        state.conflicts_version
    }

    pub(crate) fn round_succeeded(&self, began: Instant) {
        let mut state = self.lock();
        state.confirmed = state.started;
        state.current_at = Some(began);
        state.is_behind = false;
        drop(state);
        self.ended.notify_waiters();
    }

    /// Marks this replica as behind the leader. Returns `false` if it was marked already.
    pub(crate) fn set_behind(&self) -> bool {
        let was_behind = std::mem::replace(&mut self.lock().is_behind, true);
        self.ended.notify_waiters();
        !was_behind
    }

    /// Returns the topics that have a new conflict.
    pub(crate) fn set_conflicts(&self, wire: &Conflicts) -> HashSet<Topic> {
        let mut all = HashMap::<_, HashSet<_>>::new();
        let mut new = HashSet::new();
        for conflict in &wire.conflicts {
            if let (Ok(group), Ok(topic)) =
                (conflict.group.parse(), conflict.topic.parse::<Topic>())
            {
                new.extend((!self.has_conflict(&group, &topic)).then(|| topic.clone()));
                all.entry(group).or_default().insert(topic);
            }
        }
        let mut state = self.lock();
        state.conflicts = all;
        state.conflicts_version = wire.version;
        new
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_a_recent_round_that_began_after_a_pull_confirms_it() {
        let reads = ReplicaReads::new(Reads::Replica);
        let now = Instant::now();
        reads.begin_round();
        let round = reads.next_round();
        let confirm = || reads.confirm(round, now + IDLE_AFTER).now_or_never();
        reads.round_succeeded(now);
        assert_eq!(confirm(), None);
        reads.begin_round();
        reads.round_succeeded(now - MAX_STALENESS);
        assert_eq!((confirm(), reads.is_fresh()), (None, false));
        assert!(reads.set_behind());
        assert_eq!(confirm(), Some(false));
        reads.begin_round();
        reads.round_succeeded(now + IDLE_AFTER);
        assert_eq!(confirm(), Some(true));
    }
}
