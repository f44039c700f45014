//! The machines of a simulation: those that bootstrapped the group, and those that joined later.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use crate::node::{Node, Origin};
use crate::platform::host;

/// Clones share the machines.
#[derive(Debug, Clone)]
pub(crate) struct Machines {
    /// The parent of the nodes' directories.
    dir: PathBuf,
    nodes: Arc<Mutex<Vec<Arc<Node>>>>,
}

impl Machines {
    pub(crate) fn new(dir: PathBuf) -> Machines {
        Machines { dir, nodes: Arc::default() }
    }

    fn nodes(&self) -> MutexGuard<'_, Vec<Arc<Node>>> {
        self.nodes.lock()
    }

    /// By ascending id.
    pub(crate) fn all(&self) -> Vec<Arc<Node>> {
        self.nodes().clone()
    }

    /// The machines that have not been permanently removed.
    pub(crate) fn present(&self) -> Vec<Arc<Node>> {
        self.nodes().iter().filter(|node| !node.is_gone()).cloned().collect()
    }

    pub(crate) fn get(&self, id: u64) -> Arc<Node> {
        let nodes = self.nodes();
        nodes.iter().find(|node| node.id == id).expect("a known node id").clone()
    }

    /// Adds a machine with an empty disk and the next id.
    pub(crate) fn add(&self, origin: Origin) -> Arc<Node> {
        let id = self.nodes().last().map_or(1, |last| last.id + 1);
        let node = Arc::new(Node::new(id, origin, self.dir.join(host(id))));
        self.nodes().push(node.clone());
        node
    }
}
