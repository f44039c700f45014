//! The open connections of this node that have pulled, by consumer group.

use std::{collections::HashMap, sync::Arc};

use parking_lot::{Mutex, MutexGuard};
use proto::{BrokerName, ConsumerGroup, Queue};

use crate::{
    connection::{Connection, Phase},
    cursor::CursorKey,
};

/// Maximum consumer groups that are recorded for one connection.
const MAX_GROUPS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Readers(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    connections: HashMap<ConsumerGroup, HashMap<u64, Arc<Connection>>>,
    groups: HashMap<u64, Vec<ConsumerGroup>>,
}

impl Readers {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }

    pub(crate) fn add(&self, group: &ConsumerGroup, connection: &Arc<Connection>) {
        let table = &mut *self.lock();
        // Under the lock, so that a pull that starts late cannot undo the removal.
        if connection.phase() == Phase::Closed {
            return;
        }

        let groups = table.groups.entry(connection.id).or_default();
        if groups.len() < MAX_GROUPS && !groups.contains(group) {
            groups.push(group.clone());
            let connections = table.connections.entry(group.clone()).or_default();
            connections.insert(connection.id, Arc::clone(connection));
        }
    }

    /// The connection must be closed.
    pub(crate) fn remove(&self, connection: u64) {
        let table = &mut *self.lock();
        for group in table.groups.remove(&connection).unwrap_or_default() {
            let Some(connections) = table.connections.get_mut(&group) else { continue };
            connections.remove(&connection);
            if connections.is_empty() {
                table.connections.remove(&group);
            }
        }
    }

    pub(super) fn contains(&self, connection: u64) -> bool {
        self.lock().groups.contains_key(&connection)
    }

    /// Those of `queues` for which a member of the consumer group has an open pull at this node.
    pub(super) fn with_open_pulls(
        &self,
        broker: &BrokerName,
        group: &ConsumerGroup,
        queues: &[Queue],
    ) -> Vec<Queue> {
        let connections = self.lock().connections.get(group).cloned().unwrap_or_default();

        let mut open = Vec::new();
        for queue in queues {
            let key =
                CursorKey { group: group.clone(), broker: broker.clone(), queue: queue.clone() };
            if connections.values().any(|connection| connection.pull_state(&key).is_open) {
                open.push(key.queue);
            }
        }
        open
    }
}
