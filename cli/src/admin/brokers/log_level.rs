//! changeLogLevel.

use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use proto::v2::{
    ChangeLogLevelRequest, admin_client::AdminClient, change_log_level_request::Level as Wire,
};

use super::outputs::{NodeErrors, Nodes};
use crate::{admin::session::operator::Operator, connect, output::Report};

/// A log level.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum Level {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

impl Level {
    fn to_wire(self) -> Wire {
        match self {
            Self::Error => Wire::Error,
            Self::Warn => Wire::Warn,
            Self::Info => Wire::Info,
            Self::Debug => Wire::Debug,
            Self::Trace => Wire::Trace,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Change {
    /// Applies until it is changed again or the node restarts.
    #[arg(short = 'l', long = "level")]
    level: Level,
}

impl Change {
    /// The log level is per node, so each listed node is called directly.
    pub(crate) async fn run(self, operator: &Operator, nodes: &str) -> Result<Report> {
        let nodes = connect::addresses(nodes);
        if nodes.is_empty() {
            bail!("no address given; an address is HOST:PORT, for instance 127.0.0.1:9876");
        }

        let mut changed = Vec::new();
        let mut lines = Vec::new();
        let mut errors = Vec::new();
        for node in nodes {
            match self.change(operator, node).await {
                Ok(remark) => {
                    changed.push(node);
                    lines.push(format!("{node}: {remark}"));
                }
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
        if changed.is_empty() {
            bail!("{}", errors.join("; "));
        }

        let report = lines.into_iter().fold(Report::new(Nodes { nodes: changed }), Report::line);
        Ok(NodeErrors(errors).add_to(report))
    }

    /// Returns the node's remark.
    async fn change(&self, operator: &Operator, node: &str) -> Result<String> {
        let channel = operator.connector.dial_one(node).await?;
        let request = ChangeLogLevelRequest { level: self.level.to_wire().into() };
        let response = AdminClient::new(channel).change_log_level(operator.request(request)).await;
        let response = response.with_context(|| format!("change the log level of {node}"))?;
        Ok(response.into_inner().remark)
    }
}
