//! The parts of a report that several commands share.

use anyhow::Result;
use serde::Serialize;

use crate::{admin::session::nodes::Node, output::Report};

#[derive(Serialize)]
pub(crate) struct Nodes<T> {
    pub(super) nodes: Vec<T>,
}

/// The leader of a broker group after a command, if the command has given it one.
#[derive(Serialize)]
pub(crate) struct Leader<'a> {
    pub(crate) broker: &'a str,
    pub(crate) leader_id: Option<u64>,
}

/// A number of messages or queues that a removal waits for, deletes or leaves.
#[derive(Serialize)]
pub(crate) struct Count<'a> {
    pub(crate) kind: String,
    pub(crate) topic: &'a str,
    pub(crate) group: &'a str,
    pub(crate) count: u64,
}

/// The errors of single nodes. A node that is down does not keep the others from being reported.
#[derive(Default)]
pub(crate) struct NodeErrors(pub(crate) Vec<String>);

impl NodeErrors {
    pub(super) fn check<T>(&mut self, node: &Node, response: Result<T>) -> Option<T> {
        response.inspect_err(|error| self.0.push(format!("{}: {error:#}", node.title()))).ok()
    }

    pub(super) fn add_to(self, report: Report) -> Report {
        if self.0.is_empty() { report } else { report.failing(self.0.join("; ")) }
    }
}
