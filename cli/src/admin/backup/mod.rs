//! backup: copies a running broker group into a directory.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::Args;
use proto::{
    BrokerName,
    admin::{GroupStatus, NodeStatus},
    backup_rpc::{Begin, MarkRequest, backup_client::BackupClient},
    clock,
    units::parse_size,
};
use serde::Serialize;
use tonic::transport::Channel;

use super::session::{Session, nodes::Node, operator::Operator};
use super::ui::progress;
use crate::{failure::Failure, output::Report};

mod directory;
pub(super) mod stored;
mod take;

use directory::Directory;
use take::Downloaded;

#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// The broker group.
    #[arg(short = 'b', long = "brokerName", alias = "broker-name")]
    broker: BrokerName,
    /// Backup directory. Files of an earlier backup in it are not transferred again.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Replica to back up [default: a follower].
    #[arg(short = 'i', long = "nodeId", alias = "node-id", default_value_t = 0)]
    node_id: u64,
    /// Rate limit in bytes per second, such as 20MiB [default: the broker's snapshot rate].
    #[arg(long, value_parser = parse_size::<u64>, default_value = "0")]
    rate: u64,
    /// Backs up everything that the broker at -n has stored, even if the group has no leader.
    /// Writes acknowledged without that replica are missing.
    #[arg(long)]
    without_leader: bool,
}

#[derive(Serialize)]
struct Taken<'a> {
    broker: &'a str,
    node_id: u64,
    term: u64,
    index: u64,
    taken_at_ms: u64,
    received_bytes: u64,
    reused_bytes: u64,
    seconds: f64,
}

impl Backup {
    pub(super) async fn run(self, session: &Session, as_json: bool) -> Result<Report> {
        let started = Instant::now();
        let (channel, address, index) = self.source(session).await?;
        let mut directory = Directory::open(&self.to)?;
        let begin =
            Begin { broker_name: self.broker.to_string(), at_least_index: index, rate: self.rate };
        let bar = progress::bytes(as_json);
        let downloaded =
            take::take(channel, &address, &session.operator, begin, &mut directory, &bar).await;
        bar.finish_and_clear();
        let Downloaded { mut manifest, received, reused } = downloaded?;
        manifest.taken_at_ms = clock::wall_now().0;
        directory.commit(&manifest)?;

        let seconds = started.elapsed().as_secs_f64();
        let (term, index) = proto::backup::end(&manifest);
        let output = Taken {
            broker: self.broker.as_str(),
            node_id: manifest.node_id,
            term,
            index,
            taken_at_ms: manifest.taken_at_ms,
            received_bytes: received,
            reused_bytes: reused,
            seconds,
        };
        Ok(Report::new(output).line(format!(
            "backup of {} up to entry {index} of term {term} from node {} in {}: {} received, {} there already, {seconds:.1} s",
            self.broker,
            manifest.node_id,
            self.to.display(),
            mebibytes(received),
            mebibytes(reused),
        )))
    }

    /// The replica to copy, and the log index that the copy must reach.
    async fn source(&self, session: &Session) -> Result<(Channel, String, u64)> {
        if self.without_leader {
            let address = session.pinned().await?.address();
            let channel = session.operator.connector.dial_one(&address).await?;
            return Ok((channel, address, 0));
        }
        let groups = session.broker_groups().await?;
        let Some(group) = groups.iter().find(|group| group.broker_name == self.broker.as_str())
        else {
            let known: Vec<_> = groups.iter().map(|group| group.broker_name.as_str()).collect();
            bail!(Failure::Rejected(format!(
                "there is no broker {}; {} knows: {}",
                self.broker,
                session.address(),
                known.join(", ")
            )));
        };
        let Some(leader) = member(group, group.leader_id) else {
            bail!(Failure::NotDone(format!(
                "{} has no leader; --without-leader backs up a replica anyway",
                self.broker
            )));
        };
        let index = mark(&session.operator, &Node::of(group, leader)).await?;
        let candidates: Vec<&NodeStatus> = match self.node_id {
            0 => {
                let others = group.members.iter();
                let others = others.filter(|node| is_reachable(node) && *node != leader);
                others.chain([leader]).collect()
            }
            wanted => match member(group, wanted) {
                Some(node) => vec![node],
                None => bail!(Failure::Rejected(format!(
                    "{} has no node {wanted} with a known client address",
                    self.broker
                ))),
            },
        };
        let mut refusals = Vec::new();
        for node in candidates {
            match Node::of(group, node).dial(&session.operator).await {
                Ok(channel) => return Ok((channel, node.client_address.clone(), index)),
                Err(error) => refusals.push(format!("{error:#}")),
            }
        }
        bail!(Failure::NotDone(refusals.join("; ")))
    }
}

fn is_reachable(node: &NodeStatus) -> bool {
    !node.client_address.is_empty()
}

fn member(group: &GroupStatus, id: u64) -> Option<&NodeStatus> {
    group.members.iter().find(|node| node.node_id == id && is_reachable(node))
}

/// Returns a log index that covers everything acknowledged before this call.
async fn mark(operator: &Operator, leader: &Node) -> Result<u64> {
    let channel = leader.dial(operator).await?;
    let request = operator.request(MarkRequest { broker_name: leader.broker.clone() });
    let response = BackupClient::new(channel).mark(request).await;
    let response =
        response.map_err(|status| Failure::of_status(&status, &leader.address).for_read());
    Ok(response.context("get the backup's target index from the leader")?.into_inner().index)
}

fn mebibytes(bytes: u64) -> String {
    format!("{}.{} MiB", bytes >> 20, ((bytes % (1 << 20)) * 10) >> 20)
}
