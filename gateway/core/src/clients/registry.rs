//! The client table of this access point, shared by its requests and its leader sessions.

use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};
use proto::{ClientId, v2::TelemetryCommand};
use tokio::sync::watch;
use tracing::debug;

use crate::clients::table::{Clients, Full, Identity, Outbound, StreamId};

/// [`Clients`] behind a lock, with a signal for the sessions.
#[derive(Debug)]
pub(crate) struct Registry {
    clients: Mutex<Clients>,
    changes: watch::Sender<u64>,
}

impl Registry {
    /// With `by_user`, client ids name their users, and no user can fill the table.
    pub(crate) fn new(max: usize, by_user: bool) -> Self {
        Self { clients: Mutex::new(Clients::new(max, by_user)), changes: watch::Sender::new(0) }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock()
    }

    /// Notifies the sessions that the table may have changed.
    pub(crate) fn changed(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn bump(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    pub(crate) fn touch(&self, id: &ClientId) {
        self.lock().touch(id, Instant::now());
    }

    pub(crate) fn register(&self, id: &ClientId, identity: Identity) -> Result<(), Full> {
        if self.lock().register(id, identity, Instant::now())? {
            self.bump();
        }
        Ok(())
    }

    pub(crate) fn attach(&self, id: &ClientId, outbound: Outbound) -> Result<StreamId, Full> {
        self.lock().attach(id, outbound, Instant::now())
    }

    pub(crate) fn detach(&self, id: &ClientId, stream: StreamId) {
        self.lock().detach(id, stream);
    }

    pub(crate) fn terminate(&self, id: &ClientId, group: &str) {
        self.lock().terminate(id, group);
        self.bump();
    }

    pub(crate) fn lost(&self, id: &ClientId) {
        self.lock().lost(id);
        self.bump();
    }

    pub(crate) fn expire(&self) {
        let gone = self.lock().expire(Instant::now());
        if gone > 0 {
            debug!(gone, "clients timed out");
            self.bump();
        }
    }

    /// Queues a command on a client's stream. Returns false if it has no stream here, or the stream
    /// is full.
    pub(crate) fn command(&self, id: &str, command: TelemetryCommand) -> bool {
        let outbound = self.lock().outbound(id);
        outbound.is_some_and(|outbound| outbound.try_send(Ok(command)).is_ok())
    }
}
