//! The leader's replication report.

use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;

use super::Lag;
use super::changer::Changer;
use super::progress::{MemberProgress, ReplicaProgress, Replication};
use crate::{Member, Role};

impl Changer {
    /// `None` unless this node is the leader. The caller fills in the waiting nodes and the
    /// snapshot transfers.
    pub(crate) fn replication(&self, role: Role, members: Vec<Member>) -> Option<Replication> {
        self.tracker.refresh(false);
        let metrics = self.raft.metrics().borrow_watched().clone();
        let heartbeats = metrics.heartbeat?;
        let me = self.local.node;
        let last = self.local.marks().last;
        let progress = |member: Member| {
            let tracked = self.tracker.tracks.of(member.node_id, me);
            if member.node_id == me {
                let now = Some(Duration::ZERO);
                let lag = Some(Lag::default());
                let tracked = ReplicaProgress { matched: last, lag, eta: now, ..tracked };
                return of(member, tracked, now, true, self.local.drain.is_on());
            }
            let node = member.node_id;
            let heartbeats = heartbeats.get(&node.0).copied().flatten().map(|at| at.elapsed());
            let connected = self.presence.is_alive(node);
            let drained = self.presence.is_drained(node);
            of(member, tracked, heartbeats, connected, drained)
        };
        Some(Replication {
            term: role.term,
            leader: me,
            last,
            members: members.into_iter().map(progress).collect(),
            waiting: Vec::new(),
            change: self.change_lock.holder(),
            survives: self.tolerance(metrics.membership_config.voter_ids()),
        })
    }
}

fn of(
    member: Member,
    tracked: ReplicaProgress,
    last_contact: Option<Duration>,
    connected: bool,
    drained: bool,
) -> MemberProgress {
    let ReplicaProgress { matched, lag, rate, eta } = tracked;
    MemberProgress {
        member,
        matched,
        lag,
        bytes_per_second: rate,
        eta,
        last_contact,
        connected,
        drained,
        snapshot: None,
    }
}
