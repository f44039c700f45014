//! The final phase of a run: heals all faults, reads every replica to its end, and compares them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::admin;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::monitor::Monitor;
use super::progress::Progress;
use super::recorder::Recorder;
use super::worker::perform;
use super::workloads::INVISIBLE_MS;
use crate::client::{SharedState, Wire};
use crate::db::{Cluster, Member};
use crate::history::{Call, Group, Key, Message, Observation, Outcome, Process, Response};
use crate::nemesis::transfer_to;

/// If messages may still enter the queues, a group is drained after no delivery for the longest
/// invisible duration plus this, in ms. A redelivery may be 3 s late, and log time may run at half
/// speed after a clock was set back.
const QUIET_MS: u64 = 3_500;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout of status requests: a starting node accepts connections but does not respond.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
pub(super) struct FinalPhase {
    pub cluster: Arc<Cluster>,
    pub recorder: Arc<Recorder>,
    pub progress: Arc<Progress>,
    pub watch: Arc<Monitor>,
    pub known: Arc<SharedState>,
    /// The first unused process number, and the stride between a client's process numbers.
    pub process: u64,
    pub processes: u64,
    /// Whether the oldest messages of a queue may have expired.
    pub expires: bool,
    pub until: Instant,
}

impl FinalPhase {
    fn has_time(&self) -> bool {
        Instant::now() < self.until && !self.watch.is_stranded()
    }

    /// Retries an operation until it succeeds, at the node `at` or at each access point in turn.
    async fn retry(&self, nth: u64, at: Option<usize>, mut call: Call) -> Option<Response> {
        let mut wire = Wire::new(&self.known, self.cluster.points(&format!("end-{nth}")), 0);
        wire.catch_up();
        if let Some(at) = at {
            wire.move_to(at);
        }
        let mut process = self.process + nth;
        let mut count = 0;
        while self.has_time() {
            if let Call::Send { ids, .. } = &mut call {
                // A new id for each attempt: a repeated id could be mistaken for another send.
                count += 1;
                *ids = vec![Message::sentinel(u32::try_from(nth).unwrap_or(0), count)];
            }
            let client = Process::Client(process);
            match perform(&self.recorder, client, &mut wire, &call, &self.progress).await {
                Outcome::Ok(response) => return Some(response),
                Outcome::Unknown(_) => process += self.processes,
                Outcome::Failed(_) => {}
            }
            if at.is_none() {
                wire.move_on();
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Reads these queues from each replica in turn, while it leads. `extensions` are applied
    /// first, because some queues may not exist without them.
    pub(super) async fn read(&self, extensions: &[Call], queues: &[Key]) {
        while !self.progress.is_quiet() && self.has_time() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        if queues.is_empty() {
            return;
        }
        for call in extensions {
            self.retry(7_000, None, call.clone()).await;
        }
        // Each queue ends with a unique sentinel message.
        let mut ends: Vec<(Key, u64)> = Vec::new();
        for key in queues.iter().copied() {
            let call = Call::Send { key, ids: vec![], message_group: None, deliver_at: None };
            if let Some(Response::Send { offsets }) = self.retry(key.into(), None, call).await {
                ends.extend(offsets.first().map(|offset| (key, *offset)));
            }
        }
        let mut drained = ends.clone();
        for index in 0..self.cluster.nodes.len() {
            if !self.make_leader(index).await {
                return;
            }
            let mut reads = JoinSet::new();
            for (key, end) in ends.clone() {
                let this = self.clone();
                reads.spawn(async move { this.read_one(index, key, end).await.then_some(key) });
            }
            let read: Vec<Option<Key>> = reads.join_all().await;
            drained.retain(|(key, _)| read.contains(&Some(*key)));
        }
        for (key, _) in drained {
            self.recorder.observe(Observation::DrainedKey { key });
        }
    }

    async fn make_leader(&self, index: usize) -> bool {
        let id = self.cluster.nodes[index].id();
        while self.has_time() {
            if self.watch.leader().is_some_and(|(leader, _)| leader == index) {
                return true;
            }
            let rpc = self.cluster.rpc(&self.cluster.nodes[index]);
            transfer_to(&rpc, self.cluster.broker_name(), id).await;
            tokio::time::sleep(4 * POLL_INTERVAL).await;
        }
        false
    }

    async fn read_one(&self, index: usize, key: Key, end: u64) -> bool {
        let nth = 1_000 + u64::from(key) * 100 + index as u64;
        let mut next = if self.expires {
            match self.retry(nth, Some(index), Call::MinOffset { key }).await {
                Some(Response::MinOffset { offset }) => offset,
                _ => return false,
            }
        } else {
            0
        };
        while next <= end {
            let call = Call::Poll { key, from: Some(next), group: None };
            let Some(Response::Poll { entries, .. }) = self.retry(nth, Some(index), call).await
            else {
                return false;
            };
            // An empty read below the end is left to the checker.
            let Some(last) = entries.last() else { return false };
            next = last.offset + 1;
        }
        true
    }

    /// Waits until each group is drained, for at least `min_wait`, and reads its dead letters.
    pub(super) async fn groups(&self, groups: &[Group], min_wait: Duration) {
        let since = self.recorder.now();
        let min_wait = u64::try_from(min_wait.as_nanos()).unwrap_or(u64::MAX);
        let quiet = (INVISIBLE_MS + INVISIBLE_MS / 2 + QUIET_MS) * 1_000_000;
        let is_empty = |group: &Group, quiet| {
            since + min_wait < self.recorder.now()
                && self.progress.is_quiet()
                && self.progress.is_drained(&group.name, &group.keys, since, quiet)
        };
        let mut left: Vec<(u64, &Group)> = (0..).zip(groups).filter(|(_, g)| !g.pulls).collect();
        while !left.is_empty() && self.has_time() {
            let mut waiting = Vec::new();
            for (nth, group) in left {
                // Messages that the broker considers consumed are not redelivered. The checker
                // decides whether that is correct.
                let consumed =
                    min_wait == 0 && is_empty(group, 0) && self.has_consumed(group).await;
                if (consumed || is_empty(group, quiet)) && self.read_dead_letters(nth, group).await
                {
                    self.recorder.observe(Observation::DrainedGroup { group: group.name.clone() });
                } else {
                    waiting.push((nth, group));
                }
            }
            left = waiting;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reads a group's dead letters, if it can have any. Returns false on timeout.
    async fn read_dead_letters(&self, nth: u64, group: &Group) -> bool {
        let call = Call::DeadLetters { group: group.name.clone() };
        group.max_attempts.is_none() || self.retry(5_000 + nth, None, call).await.is_some()
    }

    /// Whether the broker reports no backlog in any of the group's queues.
    async fn has_consumed(&self, group: &Group) -> bool {
        let request =
            admin::GroupProgressRequest { group: group.name.clone(), topic: String::new() };
        let points = self.cluster.points("end");
        let Some((_, rpc)) = points.first() else { return false };
        let response = timeout(REQUEST_TIMEOUT, rpc.signed_admin().group_progress(request)).await;
        let Ok(Ok(response)) = response else { return false };
        let queues = response.into_inner().queues;
        queues.len() >= group.keys.len()
            && queues.iter().all(|queue| queue.ready + queue.lasting + queue.waiting == 0)
    }

    /// Lists the parked transactions, which get no more checks.
    pub(super) async fn parked(&self) {
        self.retry(6_000, None, Call::Parked {}).await;
    }

    /// Records the voters and each replica's state digest.
    pub(super) async fn compare(&self) -> Result<()> {
        let request = admin::ClusterStatusRequest {};
        for (_, rpc) in self.cluster.points("end") {
            if let Ok(Ok(response)) =
                timeout(REQUEST_TIMEOUT, rpc.signed_admin().cluster_status(request)).await
                && let Some(group) = response.into_inner().groups.first()
            {
                let voters = group.members.iter().filter(|m| m.voter);
                let name = |id| match self.cluster.place(id) {
                    Some(index) => self.cluster.nodes[index].name.clone(),
                    None => format!("unknown node {id}"),
                };
                let voters = voters.map(|m| name(m.node_id)).collect();
                self.recorder.observe(Observation::Members { voters });
                break;
            }
        }
        let mut seen = Vec::new();
        while self.has_time() {
            seen = self.digests().await;
            let applied = seen.first().map(|(_, applied, _)| *applied);
            let same = seen.iter().all(|(_, at, _)| Some(*at) == applied);
            if same && seen.len() == self.cluster.nodes.len() {
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        for (node, applied, digest) in seen {
            self.recorder.observe(Observation::Digest { node, applied, digest });
        }
        Ok(())
    }

    async fn digests(&self) -> Vec<(String, u64, String)> {
        let mut seen = Vec::new();
        for node in &self.cluster.nodes {
            let mut admin = self.cluster.rpc(node).signed_admin();
            if let Ok(Ok(response)) =
                timeout(REQUEST_TIMEOUT, admin.digest(admin::DigestRequest {})).await
            {
                let response = response.into_inner();
                seen.push((node.name.clone(), response.applied_index, response.digest));
            }
        }
        seen
    }

    /// Records snapshot and segment counts, and the panics in the nodes' logs.
    pub(super) fn counts(&self) {
        // Counted from the logs, because a restart resets the metrics.
        for (line, what) in [
            (": snapshot made ", "snapshots_built"),
            (": snapshot installed ", "snapshots_installed"),
        ] {
            let count = self.cluster.nodes.iter().map(|node| node.says(line)).sum();
            self.recorder.observe(Observation::Count { what: what.into(), count });
        }
        let count = self.cluster.nodes.iter().map(Member::rolls).sum();
        self.recorder.observe(Observation::Count { what: "segment_rolls".into(), count });
        for member in self.cluster.members() {
            for line in member.panics() {
                self.recorder.observe(Observation::Panic { node: member.name.clone(), line });
            }
        }
    }
}
