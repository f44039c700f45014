//! The clients that have left messages unanswered when they went away.
//!
//! A released delivery looks like one whose consumer has reported a failure. This tells them apart.

use std::collections::{HashSet, VecDeque};

use parking_lot::Mutex;
use proto::ClientId;

/// The earliest ones beyond this number are forgotten.
const MAX_CLIENTS: usize = 4096;

/// Its lock is taken under the state's, so nothing else is locked while it is held.
#[derive(Debug, Default)]
pub(crate) struct ReleasedClients(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    in_order: VecDeque<ClientId>,
    all: HashSet<ClientId>,
}

impl ReleasedClients {
    pub(crate) fn add(&self, client: ClientId) {
        let mut table = self.0.lock();
        if table.all.insert(client.clone()) {
            table.in_order.push_back(client);
        }

        if table.in_order.len() > MAX_CLIENTS
            && let Some(earliest) = table.in_order.pop_front()
        {
            table.all.remove(&earliest);
        }
    }

    pub(crate) fn contains(&self, client: &ClientId) -> bool {
        self.0.lock().all.contains(client)
    }
}
