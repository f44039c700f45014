//! snapshotNow.

use anyhow::{Result, bail};
use clap::Args;
use proto::admin::{MakeSnapshotRequest, MakeSnapshotResponse};
use serde::Serialize;

use crate::{
    admin::{
        session::{Session, nodes::BrokerSelector},
        ui::progress,
    },
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct SnapshotNow {
    #[command(flatten)]
    of: BrokerSelector,
    /// Only this node of the broker [default: all of them].
    #[arg(short = 'i', long = "nodeId", requires = "broker")]
    node_id: Option<u64>,
}

#[derive(Serialize)]
struct Snapshots {
    snapshots: Vec<Snapshot>,
}

#[derive(Serialize)]
struct Snapshot {
    broker: String,
    node_id: u64,
    last_index: u64,
    took_ms: u64,
}

impl SnapshotNow {
    /// One node at a time, so that they are not all busy at once.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut nodes = self.of.nodes(session).await?;
        nodes.retain(|node| self.node_id.is_none_or(|wanted| node.node_id == wanted));
        if nodes.is_empty() {
            bail!(Failure::Rejected("the broker has no such node; see clusterList".to_owned()));
        }
        let mut rows = Rows::new(["broker", "node", "last entry", "took"]);
        let mut snapshots = Vec::new();
        for node in nodes {
            let spinner = progress::spinner(format!("snapshot of {}", node.title()));
            let node_id = node.node_id;
            let request = MakeSnapshotRequest { broker_name: node.broker.clone(), node_id };
            let MakeSnapshotResponse { error, last_index, took_ms } =
                node.session(session).await?.partial_long(request).await?;
            spinner.finish_and_clear();
            Failure::of(error)?;

            let took = format!("{took_ms} ms");
            rows.push([node.broker.clone(), node_id.to_string(), last_index.to_string(), took]);
            snapshots.push(Snapshot { broker: node.broker, node_id, last_index, took_ms });
        }
        Ok(Report::new(Snapshots { snapshots }).rows(rows))
    }
}
