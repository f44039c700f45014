//! Channels to clients: the access points that announced each client, and the commands in flight
//! through them.
//!
//! A command counts as delivered when the access point reports that the client's stream accepted
//! it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use proto::ClientId;
use proto::session::{Down, ToClient, down};
use proto::v2::TelemetryCommand;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::Status;

/// Timeout for an access point's receipt, after which the command counts as not delivered.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The channel to one access point.
pub type DownSender = mpsc::Sender<Result<Down, Status>>;

/// Identifies a session of an access point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub(crate) u64);

/// The channels to clients, through all sessions of this leader.
#[derive(Debug, Default)]
pub struct ClientChannels {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    sessions: BTreeMap<SessionId, Session>,
    /// Commands that await a receipt, by nonce.
    receipts: HashMap<u64, oneshot::Sender<bool>>,
    /// The last id issued to a session or a command.
    last: u64,
}

#[derive(Debug)]
struct Session {
    down: DownSender,
    clients: HashSet<ClientId>,
}

impl ClientChannels {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Registers a new session of an access point.
    pub fn open(&self, down: DownSender) -> SessionId {
        let mut inner = self.lock();
        inner.last += 1;
        let id = SessionId(inner.last);
        inner.sessions.insert(id, Session { down, clients: HashSet::new() });
        id
    }

    /// Deregisters a session.
    pub fn close(&self, id: SessionId) {
        self.lock().sessions.remove(&id);
    }

    /// Records that the client is reachable through this session.
    pub(crate) fn add_client(&self, id: SessionId, client: ClientId) {
        if let Some(session) = self.lock().sessions.get_mut(&id) {
            session.clients.insert(client);
        }
    }

    /// Records that the client is no longer reachable through this session.
    pub(crate) fn remove_client(&self, id: SessionId, client: &ClientId) {
        if let Some(session) = self.lock().sessions.get_mut(&id) {
            session.clients.remove(client);
        }
    }

    /// Handles an access point's receipt for a command.
    pub fn receipt(&self, nonce: u64, handed: bool) {
        if let Some(waiting) = self.lock().receipts.remove(&nonce) {
            // The caller may have timed out.
            let _ = waiting.send(handed);
        }
    }

    /// Delivers a command to the client's stream through any of its access points. Returns false if
    /// no stream accepted it in time. Waits up to `RECEIPT_TIMEOUT` per access point.
    pub async fn deliver(&self, client: &ClientId, command: &TelemetryCommand) -> bool {
        for down in self.channels_to(client) {
            if self.deliver_via(&down, client, command).await {
                return true;
            }
        }
        false
    }

    /// The client's channels, newest session first: a client that moved is at its new access point.
    fn channels_to(&self, client: &ClientId) -> Vec<DownSender> {
        let inner = self.lock();
        let known = inner.sessions.values().rev().filter(|s| s.clients.contains(client));
        known.map(|session| session.down.clone()).collect()
    }

    async fn deliver_via(
        &self,
        down: &DownSender,
        client: &ClientId,
        command: &TelemetryCommand,
    ) -> bool {
        let (receipt_sender, receipt) = oneshot::channel();
        let nonce = {
            let mut inner = self.lock();
            inner.last += 1;
            let nonce = inner.last;
            inner.receipts.insert(nonce, receipt_sender);
            nonce
        };
        let to = ToClient { client_id: client.to_string(), command: Some(command.clone()), nonce };
        let exchange = async {
            down.send(Ok(Down { event: Some(down::Event::Command(to)) })).await.ok()?;
            receipt.await.ok()
        };
        let handed = timeout(RECEIPT_TIMEOUT, exchange).await.ok().flatten();
        self.lock().receipts.remove(&nonce);
        handed.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn client(id: &str) -> ClientId {
        id.parse().expect("a client id")
    }

    fn nonce(down: Option<Result<Down, Status>>) -> u64 {
        match down.expect("open").expect("no error").event {
            Some(down::Event::Command(to)) => to.nonce,
            other => panic!("{other:?}"),
        }
    }

    #[tokio::test]
    async fn a_command_is_handed_over_when_an_access_point_says_so() {
        let client_channels = Arc::new(ClientChannels::default());
        let (old_down, mut old) = mpsc::channel(1);
        let (new_down, mut new) = mpsc::channel(1);
        let first = client_channels.open(old_down);
        let second = client_channels.open(new_down);
        client_channels.add_client(first, client("a"));
        client_channels.add_client(second, client("a"));
        let asking = Arc::clone(&client_channels);
        let asked =
            tokio::spawn(async move { asking.deliver(&client("a"), &Default::default()).await });
        client_channels.receipt(nonce(new.recv().await), false);
        client_channels.receipt(nonce(old.recv().await), true);
        assert!(asked.await.expect("no panic"));
        assert!(client_channels.lock().receipts.is_empty());
    }

    #[tokio::test]
    async fn nobody_takes_a_command_for_a_client_that_is_not_there() {
        let client_channels = ClientChannels::default();
        let (down, mut incoming) = mpsc::channel(1);
        let session = client_channels.open(down);
        client_channels.add_client(session, client("a"));
        assert!(!client_channels.deliver(&client("b"), &Default::default()).await);
        client_channels.remove_client(session, &client("a"));
        assert!(!client_channels.deliver(&client("a"), &Default::default()).await);
        client_channels.add_client(session, client("a"));
        client_channels.close(session);
        assert!(!client_channels.deliver(&client("a"), &Default::default()).await);
        assert!(incoming.recv().await.is_none());
    }
}
