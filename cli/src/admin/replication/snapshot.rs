//! snapshotNow.

use anyhow::{Result, bail};
use clap::Args;
use proto::admin::MakeSnapshotRequest;
use serde_json::json;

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

impl SnapshotNow {
    /// One node at a time, so that they are not all busy at once.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut nodes = self.of.nodes(session).await?;
        nodes.retain(|node| self.node_id.is_none_or(|wanted| node.node_id == wanted));
        if nodes.is_empty() {
            bail!(Failure::Rejected("the broker has no such node; see clusterList".to_owned()));
        }
        let mut rows = Rows::new(["broker", "node", "last entry", "took"]);
        let mut json = Vec::new();
        for node in nodes {
            let spinner = progress::spinner(format!("snapshot of {}", node.title()));
            let broker_name = node.broker.clone();
            let node_id = node.node_id;
            let request = MakeSnapshotRequest { broker_name, node_id };
            let node_session = node.session(session).await?;
            let response = node_session.partial_long(request).await?;
            spinner.finish_and_clear();
            Failure::of(response.error)?;
            rows.push([
                node.broker.clone(),
                node.node_id.to_string(),
                response.last_index.to_string(),
                format!("{} ms", response.took_ms),
            ]);
            json.push(json!({
                "broker": node.broker,
                "node_id": node.node_id,
                "last_index": response.last_index,
                "took_ms": response.took_ms,
            }));
        }
        Ok(Report::new(json!({ "snapshots": json })).rows(rows))
    }
}
