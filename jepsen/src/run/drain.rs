//! The final phase of a run: heals all faults, reads every replica to its end, and compares them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::admin;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::progress::Progress;
use super::recorder::Recorder;
use super::shape::INVISIBLE_MS;
use super::watch::Watch;
use super::worker::perform;
use crate::client::{Known, Wire};
use crate::db::{Cluster, Member};
use crate::history::{Answer, Call, Group, Key, Message, Observation, Outcome, Process};
use crate::nemesis::transfer_to;

/// Where messages may come that no queue knows of yet, a group is read to its end when nothing came
/// for the longest invisible time and this, in ms: a message may come again 3 s after its time, and
/// log time may run at half speed after a clock was set back.
const QUIET_MS: u64 = 3_500;
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a node may take to tell of itself: one that starts takes connections, and answers nobody.
const ANSWER: Duration = Duration::from_secs(2);

/// What the end of a run needs.
#[derive(Debug, Clone)]
pub(super) struct End {
    pub cluster: Arc<Cluster>,
    pub recorder: Arc<Recorder>,
    pub progress: Arc<Progress>,
    pub watch: Arc<Watch>,
    pub known: Arc<Known>,
    /// The first number of a process that nobody else uses, and how many there are between.
    pub process: u64,
    pub processes: u64,
    /// Whether queues may begin with another message than their first one.
    pub expires: bool,
    pub until: Instant,
}

impl End {
    fn has_time(&self) -> bool {
        Instant::now() < self.until && !self.watch.is_stranded()
    }

    /// One request, asked at one access point after the other until it is answered.
    async fn insist(&self, nth: u64, at: Option<usize>, mut call: Call) -> Option<Answer> {
        let mut wire = Wire::new(&self.known, self.cluster.points(&format!("end-{nth}")), 0);
        wire.catch_up();
        if let Some(at) = at {
            wire.move_to(at);
        }
        let mut process = self.process + nth;
        let mut count = 0;
        while self.has_time() {
            if let Call::Send { ids, .. } = &mut call {
                // Another message each time: a repeated one might be another's.
                count += 1;
                *ids = vec![Message::sentinel(u32::try_from(nth).unwrap_or(0), count)];
            }
            let who = Process::Client(process);
            match perform(&self.recorder, who, &mut wire, &call, &self.progress).await {
                Outcome::Ok(answer) => return Some(answer),
                Outcome::Unknown(_) => process += self.processes,
                Outcome::Failed(_) => {}
            }
            if at.is_none() {
                wire.move_on();
            }
            tokio::time::sleep(PAUSE).await;
        }
        None
    }

    /// Reads these queues from every replica in turn, each while it leads. Some are there for certain only
    /// once somebody has asked for them: `grown`.
    pub(super) async fn read(&self, grown: &[Call], queues: &[Key]) {
        while !self.progress.is_quiet() && self.has_time() {
            tokio::time::sleep(PAUSE).await;
        }
        if queues.is_empty() {
            return;
        }
        for call in grown {
            self.insist(7_000, None, call.clone()).await;
        }
        // Each queue ends with a message that nobody else sent.
        let mut ends: Vec<(Key, u64)> = Vec::new();
        for key in queues.iter().copied() {
            let call = Call::Send { key, ids: vec![], message_group: None, deliver_at: None };
            if let Some(Answer::Send { offsets }) = self.insist(key.into(), None, call).await {
                ends.extend(offsets.first().map(|offset| (key, *offset)));
            }
        }
        let mut whole = ends.clone();
        for place in 0..self.cluster.nodes.len() {
            if !self.lead(place).await {
                return;
            }
            let mut reads = JoinSet::new();
            for (key, end) in ends.clone() {
                let this = self.clone();
                reads.spawn(async move { this.read_one(place, key, end).await.then_some(key) });
            }
            let read: Vec<Option<Key>> = reads.join_all().await;
            whole.retain(|(key, _)| read.contains(&Some(*key)));
        }
        for (key, _) in whole {
            self.recorder.observe(Observation::DrainedKey { key });
        }
    }

    /// Makes a node the leader.
    async fn lead(&self, place: usize) -> bool {
        let id = self.cluster.nodes[place].id();
        while self.has_time() {
            if self.watch.leader().is_some_and(|(leader, _)| leader == place) {
                return true;
            }
            let rpc = self.cluster.rpc(&self.cluster.nodes[place]);
            transfer_to(&rpc, self.cluster.broker_name(), id).await;
            tokio::time::sleep(4 * PAUSE).await;
        }
        false
    }

    async fn read_one(&self, place: usize, key: Key, end: u64) -> bool {
        let nth = 1_000 + u64::from(key) * 100 + place as u64;
        let mut next = match self.expires {
            true => match self.insist(nth, Some(place), Call::MinOffset { key }).await {
                Some(Answer::MinOffset { offset }) => offset,
                _ => return false,
            },
            false => 0,
        };
        while next <= end {
            let call = Call::Poll { key, from: Some(next), group: None };
            let Some(Answer::Poll { entries, .. }) = self.insist(nth, Some(place), call).await
            else {
                return false;
            };
            // A read that finds nothing below the end is for the checker to judge.
            let Some(last) = entries.last() else { return false };
            next = last.offset + 1;
        }
        true
    }

    /// Waits until each group has got everything, at least `least` after now, and was asked for what it
    /// has given up.
    pub(super) async fn groups(&self, groups: &[Group], least: Duration) {
        let since = self.recorder.now();
        let least = u64::try_from(least.as_nanos()).unwrap_or(u64::MAX);
        let quiet = (INVISIBLE_MS + INVISIBLE_MS / 2 + QUIET_MS) * 1_000_000;
        let is_empty = |group: &Group, quiet| {
            since + least < self.recorder.now()
                && self.progress.is_quiet()
                && self.progress.is_drained(&group.name, &group.keys, since, quiet)
        };
        let mut left: Vec<(u64, &Group)> = (0..).zip(groups).filter(|(_, g)| !g.pulls).collect();
        while !left.is_empty() && self.has_time() {
            let mut waiting = Vec::new();
            for (nth, group) in left {
                // What the broker takes for consumed does not come again, which is for the checker
                // to judge.
                let consumed = least == 0 && is_empty(group, 0) && self.has_consumed(group).await;
                if (consumed || is_empty(group, quiet)) && self.has_given_up(nth, group).await {
                    self.recorder.observe(Observation::DrainedGroup { group: group.name.clone() });
                } else {
                    waiting.push((nth, group));
                }
            }
            left = waiting;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Reads the dead letters of a group that has any; false when time ran out.
    async fn has_given_up(&self, nth: u64, group: &Group) -> bool {
        let call = Call::DeadLetters { group: group.name.clone() };
        group.max_attempts.is_none() || self.insist(5_000 + nth, None, call).await.is_some()
    }

    /// Whether the broker says that a group has nothing left in any of its queues.
    async fn has_consumed(&self, group: &Group) -> bool {
        let request =
            admin::GroupProgressRequest { group: group.name.clone(), topic: String::new() };
        let points = self.cluster.points("end");
        let Some((_, rpc)) = points.first() else { return false };
        let answer = timeout(ANSWER, rpc.signed_admin().group_progress(request)).await;
        let Ok(Ok(answer)) = answer else { return false };
        let queues = answer.into_inner().queues;
        queues.len() >= group.keys.len()
            && queues.iter().all(|queue| queue.ready + queue.lasting + queue.waiting == 0)
    }

    /// The transactions that nobody asks about any more.
    pub(super) async fn parked(&self) {
        self.insist(6_000, None, Call::Parked {}).await;
    }

    /// Who votes, and whether all replicas have the same state.
    pub(super) async fn compare(&self) -> Result<()> {
        let request = admin::ClusterStatusRequest {};
        for (_, rpc) in self.cluster.points("end") {
            if let Ok(Ok(answer)) =
                timeout(ANSWER, rpc.signed_admin().cluster_status(request)).await
                && let Some(group) = answer.into_inner().groups.first()
            {
                let voters = group.members.iter().filter(|m| m.voter);
                let name = |id| match self.cluster.place(id) {
                    Some(place) => self.cluster.nodes[place].name.clone(),
                    None => format!("a stranger with the id {id}"),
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
            tokio::time::sleep(PAUSE).await;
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
            if let Ok(Ok(answer)) = timeout(ANSWER, admin.digest(admin::DigestRequest {})).await {
                let answer = answer.into_inner();
                seen.push((node.name.clone(), answer.applied_index, answer.digest));
            }
        }
        seen
    }

    /// What the nodes did of their own, and what their logs tell of panics.
    pub(super) fn counts(&self) {
        // From the logs: a process that ends takes its metrics with it.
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
