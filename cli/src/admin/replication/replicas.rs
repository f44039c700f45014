//! verifyReplicas.

use std::collections::{BTreeMap, BTreeSet};
use std::{iter::zip, time::Duration};

use anyhow::{Context, Result, bail};
use clap::Args;
use indicatif::ProgressBar;
use proto::{
    admin::GroupStatus,
    replicas::{
        MarkRequest, ReadRequest, Segment, read_response::Part, replicas_client::ReplicasClient,
    },
};
use serde::Serialize;

use super::raft_status;
use crate::{
    admin::{
        session::{Session, nodes::Node, operator::Operator},
        ui::progress,
    },
    output::{Report, Rows},
};

/// Timeout for a replica to read one segment.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Only this broker group.
    #[arg(short = 'b', long = "brokerName")]
    broker_name: Option<String>,
    /// Compares only the state digests, without reading the segments.
    #[arg(long = "digestOnly")]
    digest_only: bool,
}

/// The digest and segment checksums of one replica.
struct Replica {
    node: u64,
    address: String,
    digest: Result<String>,
    segments: BTreeMap<u64, Segment>,
}

#[derive(Serialize)]
struct Verification {
    equal: bool,
    brokers: Vec<VerifiedGroup>,
    differences: Vec<String>,
}

#[derive(Serialize)]
struct VerifiedGroup {
    broker_name: String,
    index: u64,
    replicas: Vec<VerifiedReplica>,
}

#[derive(Serialize)]
struct VerifiedReplica {
    node_id: u64,
    address: String,
    digest: Option<String>,
    segments: Vec<Checksum>,
    differences: Vec<String>,
}

#[derive(Serialize)]
struct Checksum {
    base: u64,
    last_index: u64,
    crc: String,
    damage: String,
}

impl Verify {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut groups = session.broker_groups().await?;
        groups.retain(|g| self.broker_name.as_ref().is_none_or(|name| g.broker_name == *name));
        if groups.is_empty() {
            bail!("no such broker is known; mqadmin clusterList lists them");
        }
        groups.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        let header = ["broker", "node", "address", "at index", "digest", "segments", "verdict"];
        let mut rows = Rows::new(header);
        let mut brokers = Vec::new();
        let mut differences = Vec::new();
        let mut unread_replicas = 0;
        let read = progress::counter("segments read");
        for group in &mut groups {
            // NameServers learn of a membership change later than the leader.
            let status = raft_status::fetch(session, &group.broker_name.parse()?).await?;
            let nodes = status.members.into_iter().filter_map(|peer| peer.node);
            let known = |id| {
                let node = group.members.iter().find(|node| node.node_id == id);
                node.filter(|node| !node.client_address.is_empty())
            };
            group.members =
                nodes.map(|node| known(node.node_id).cloned().unwrap_or(node)).collect();
            group.leader_id = status.leader_id;
            let (index, replicas) = self.read(&session.operator, group, &read).await?;
            unread_replicas += replicas.iter().filter(|replica| replica.digest.is_err()).count();

            let broker_name = group.broker_name.clone();
            let verdicts = compare(&replicas);
            let replicas: Vec<_> =
                zip(replicas, verdicts).map(|(one, verdict)| verified(one, verdict)).collect();
            for VerifiedReplica { node_id, address, digest, segments, differences: verdict } in
                &replicas
            {
                rows.push([
                    broker_name.clone(),
                    node_id.to_string(),
                    address.clone(),
                    index.to_string(),
                    digest.as_deref().unwrap_or("-").to_owned(),
                    segments.len().to_string(),
                    if verdict.is_empty() { "equal".to_owned() } else { verdict.join("; ") },
                ]);
                let of = |text: &String| format!("{broker_name}, node {node_id}: {text}");
                differences.extend(verdict.iter().map(of));
            }
            brokers.push(VerifiedGroup { broker_name, index, replicas });
        }
        read.finish_and_clear();

        let equal = differences.is_empty();
        // A replica that could not be read counts as one difference.
        let unread = differences.len() == unread_replicas;
        let why = if unread { "not all replicas could be compared" } else { "replicas differ" };
        let report = Report::new(Verification { equal, brokers, differences }).rows(rows);
        Ok(if equal { report } else { report.failing(why) })
    }

    async fn read(
        &self,
        operator: &Operator,
        group: &GroupStatus,
        bar: &ProgressBar,
    ) -> Result<(u64, Vec<Replica>)> {
        let leader = group.members.iter().find(|node| node.node_id == group.leader_id);
        let leader = leader.with_context(|| format!("{} has no leader", group.broker_name))?;
        let mut client = ReplicasClient::new(Node::of(group, leader).dial(operator).await?);
        let request = operator.request(MarkRequest {});
        let index = client.mark(request).await.context("write a mark to the log")?;
        let index = index.into_inner().index;

        let all = group.members.iter().map(async |member| {
            let node = Node::of(group, member);
            let mut segments = BTreeMap::new();
            let digest = self.read_into(operator, &node, index, &mut segments, bar).await;
            Replica { node: node.node_id, address: node.address, digest, segments }
        });
        Ok((index, futures::future::join_all(all).await))
    }

    async fn read_into(
        &self,
        operator: &Operator,
        node: &Node,
        index: u64,
        segments: &mut BTreeMap<u64, Segment>,
        bar: &ProgressBar,
    ) -> Result<String> {
        let channel = node.dial(operator).await?;
        let request =
            operator.request_without_timeout(ReadRequest { index, digest_only: self.digest_only });
        let call = ReplicasClient::new(channel).read(request).await;
        let mut parts =
            call.map_err(|status| anyhow::anyhow!("{}", status.message()))?.into_inner();
        let mut digest = None;
        loop {
            let part = tokio::time::timeout(SEGMENT_TIMEOUT, parts.message()).await;
            match part.context("silent")?.context("read")?.map(|part| part.part) {
                None => return digest.context("no digest"),
                Some(Some(Part::Digest(found))) => digest = Some(found.digest),
                Some(Some(Part::Segment(segment))) => {
                    segments.insert(segment.base, segment);
                    bar.inc(1);
                }
                Some(None) => {}
            }
        }
    }
}

/// The differences of each replica. The most common value is taken as correct.
fn compare(replicas: &[Replica]) -> Vec<Vec<String>> {
    let digests = replicas.iter().filter_map(|replica| replica.digest.as_ref().ok());
    let right = most_common(digests);
    let bases: BTreeSet<u64> = replicas.iter().flat_map(|r| r.segments.keys().copied()).collect();
    let sound = |segment: &&Segment| segment.damage.is_empty();
    let sums: BTreeMap<u64, (u64, u32)> = bases
        .into_iter()
        .filter_map(|base| {
            let all = replicas.iter().filter_map(|r| r.segments.get(&base)).filter(sound);
            let sums: Vec<_> = all.map(|segment| (segment.last_index, segment.crc)).collect();
            Some((base, *most_common(sums.iter())?))
        })
        .collect();
    let differences = |replica: &Replica| {
        let mut found = Vec::new();
        match &replica.digest {
            Err(error) => found.push(format!("not compared: {error:#}")),
            Ok(digest) if Some(digest) != right => found.push("another digest".to_owned()),
            Ok(_) => {}
        }
        for (base, segment) in &replica.segments {
            if !segment.damage.is_empty() {
                found.push(format!("segment {base}: {}", segment.damage));
            } else if sums.get(base) != Some(&(segment.last_index, segment.crc)) {
                found.push(format!("segment {base} differs"));
            }
        }
        found
    };
    replicas.iter().map(differences).collect()
}

fn most_common<'a, T: Ord>(all: impl Iterator<Item = &'a T>) -> Option<&'a T> {
    let mut counts: BTreeMap<&T, usize> = BTreeMap::new();
    for one in all {
        *counts.entry(one).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(one, _)| one)
}

fn verified(replica: Replica, differences: Vec<String>) -> VerifiedReplica {
    let mut segments = Vec::new();
    for Segment { base, last_index, crc, damage } in replica.segments.into_values() {
        segments.push(Checksum { base, last_index, crc: format!("{crc:08x}"), damage });
    }

    let Replica { node, address, digest, .. } = replica;
    VerifiedReplica { node_id: node, address, digest: digest.ok(), segments, differences }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u64, digest: &str, segments: &[(u64, u32, &str)]) -> Replica {
        let segment = |&(base, crc, damage): &(u64, u32, &str)| {
            (base, Segment { base, last_index: base + 9, crc, damage: damage.to_owned() })
        };
        let segments = segments.iter().map(segment).collect();
        Replica { node, address: String::new(), digest: Ok(digest.to_owned()), segments }
    }

    #[test]
    fn the_one_that_differs_is_named() {
        let good = [(0, 7, ""), (100, 8, "")];
        let all = [replica(1, "a", &good), replica(2, "a", &good), replica(3, "a", &good[1..])];
        assert!(compare(&all).iter().all(Vec::is_empty), "one may have removed more");
        let all = [
            replica(1, "a", &good),
            replica(2, "b", &[(0, 7, ""), (100, 9, "")]),
            replica(3, "a", &[(0, 0, "bad checksum"), (100, 8, "")]),
        ];
        let found = compare(&all);
        assert!(found[0].is_empty(), "{found:?}");
        assert_eq!(found[1], ["another digest", "segment 100 differs"]);
        assert_eq!(found[2], ["segment 0: bad checksum"]);
    }

    #[test]
    fn one_that_cannot_be_asked_is_no_success() {
        let mut all = [replica(1, "a", &[]), replica(2, "a", &[])];
        all[1].digest = Err(anyhow::anyhow!("refused"));
        assert_eq!(compare(&all)[1], ["not compared: refused"]);
    }
}
