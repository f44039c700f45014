//! The consumers that have resumed from before a restore point.

use std::{
    collections::{HashMap, HashSet},
    sync::{Mutex, MutexGuard},
};

use proto::{ClientId, ConsumerGroup, QueueId, Topic};

/// The clients that have pulled from before the restore point, as far as this node has seen.
#[derive(Debug, Default)]
pub(crate) struct Resumed(Mutex<Clients>);

impl Resumed {
    pub(super) fn lock(&self) -> MutexGuard<'_, Clients> {
        self.0.lock().expect("no holder panics")
    }

    pub(super) fn add(&self, queue: GroupQueue, client: Option<ClientId>) {
        let mut clients = self.lock();
        if clients.count >= CLIENTS {
            *clients = Clients::default();
        }
        let is_new = clients.of.entry(queue).or_default().insert(client);
        clients.count += usize::from(is_new);
    }
}

#[derive(Debug, Default)]
pub(super) struct Clients {
    pub(super) of: HashMap<GroupQueue, HashSet<Option<ClientId>>>,
    count: usize,
}

pub(super) type GroupQueue = (ConsumerGroup, Topic, QueueId);

/// Resumed clients that are remembered. Beyond it all are forgotten, and sent back once more.
const CLIENTS: usize = 262_144;
