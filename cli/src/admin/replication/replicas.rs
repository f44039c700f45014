//! verifyReplicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use indicatif::ProgressBar;
use proto::{
    admin::GroupStatus,
    replicas::{
        MarkRequest, ReadRequest, Segment, read_response::Part, replicas_client::ReplicasClient,
    },
};
use serde_json::{Value, json};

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
                group
                    .members
                    .iter()
                    .find(|node| node.node_id == id && !node.client_address.is_empty())
            };
            group.members =
                nodes.map(|node| known(node.node_id).cloned().unwrap_or(node)).collect();
            group.leader_id = status.leader_id;
            let (index, replicas) = self.read(&session.operator, group, &read).await?;
            unread_replicas += replicas.iter().filter(|replica| replica.digest.is_err()).count();
            let verdicts = compare(&replicas);
            for (replica, verdict) in replicas.iter().zip(&verdicts) {
                let digest = match &replica.digest {
                    Ok(digest) => digest.clone(),
                    Err(_) => "-".to_owned(),
                };
                rows.push([
                    group.broker_name.clone(),
                    replica.node.to_string(),
                    replica.address.clone(),
                    index.to_string(),
                    digest,
                    replica.segments.len().to_string(),
                    if verdict.is_empty() { "equal".to_owned() } else { verdict.join("; ") },
                ]);
                let of =
                    |text: &String| format!("{}, node {}: {text}", group.broker_name, replica.node);
                differences.extend(verdict.iter().map(of));
            }
            brokers.push(as_json(group, index, &replicas, &verdicts));
        }
        read.finish_and_clear();
        let equal = differences.is_empty();
        let json = json!({ "equal": equal, "brokers": brokers, "differences": differences });
        let report = Report::new(json).rows(rows);
        // A replica that could not be read counts as one difference.
        let unread = differences.len() == unread_replicas;
        let why = if unread { "not all replicas could be compared" } else { "replicas differ" };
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
        let all = group
            .members
            .iter()
            .map(|node| self.read_one(operator, Node::of(group, node), index, bar));
        Ok((index, futures::future::join_all(all).await))
    }

    async fn read_one(
        &self,
        operator: &Operator,
        node: Node,
        index: u64,
        bar: &ProgressBar,
    ) -> Replica {
        let mut segments = BTreeMap::new();
        let digest = self.read_into(operator, &node, index, &mut segments, bar).await;
        Replica { node: node.node_id, address: node.address, digest, segments }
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

fn as_json(
    group: &GroupStatus,
    index: u64,
    replicas: &[Replica],
    verdicts: &[Vec<String>],
) -> Value {
    let replica = |(replica, verdict): (&Replica, &Vec<String>)| {
        let segment = |segment: &Segment| {
            json!({
                "base": segment.base,
                "last_index": segment.last_index,
                "crc": format!("{:08x}", segment.crc),
                "damage": segment.damage,
            })
        };
        json!({
            "node_id": replica.node,
            "address": replica.address,
            "digest": replica.digest.as_ref().ok(),
            "segments": replica.segments.values().map(segment).collect::<Vec<_>>(),
            "differences": verdict,
        })
    };
    json!({
        "broker_name": group.broker_name,
        "index": index,
        "replicas": replicas.iter().zip(verdicts).map(replica).collect::<Vec<_>>(),
    })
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
