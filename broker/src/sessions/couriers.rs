//! Channels to clients: the access points that announced each client, and the commands in flight
//! through them.
//!
//! A command counts as delivered when the access point reports that the client's stream accepted
//! it.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use proto::{
    ClientId,
    session::{Down, ToClient, down},
    v2::TelemetryCommand,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tonic::Status;

/// Timeout for an access point's receipt, after which the command counts as not delivered.
const RECEIPT_WAIT: Duration = Duration::from_secs(2);

/// The channel to one access point.
pub type DownSender = mpsc::Sender<Result<Down, Status>>;

/// Identifies a session of an access point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub(super) u64);

/// The channels to clients, through all sessions of this leader.
#[derive(Debug, Default)]
pub struct Couriers {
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

impl Couriers {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no holder panics")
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
    pub fn met(&self, id: SessionId, client: ClientId) {
        if let Some(session) = self.lock().sessions.get_mut(&id) {
            session.clients.insert(client);
        }
    }

    /// Records that the client is no longer reachable through this session.
    pub fn left(&self, id: SessionId, client: &ClientId) {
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
    /// no stream accepted it in time. Waits up to [`RECEIPT_WAIT`] per access point.
    pub async fn hand(&self, client: &ClientId, command: &TelemetryCommand) -> bool {
        for down in self.ways_to(client) {
            if self.hand_by(&down, client, command).await {
                return true;
            }
        }
        false
    }

    /// The client's channels, newest session first: a client that moved is at its new access point.
    fn ways_to(&self, client: &ClientId) -> Vec<DownSender> {
        let inner = self.lock();
        let known = inner.sessions.values().rev().filter(|s| s.clients.contains(client));
        known.map(|session| session.down.clone()).collect()
    }

    async fn hand_by(
        &self,
        down: &DownSender,
        client: &ClientId,
        command: &TelemetryCommand,
    ) -> bool {
        let (told, receipt) = oneshot::channel();
        let nonce = {
            let mut inner = self.lock();
            inner.last += 1;
            let nonce = inner.last;
            inner.receipts.insert(nonce, told);
            nonce
        };
        let to = ToClient { client_id: client.to_string(), command: Some(command.clone()), nonce };
        let exchange = async {
            down.send(Ok(Down { event: Some(down::Event::Command(to)) })).await.ok()?;
            receipt.await.ok()
        };
        let handed = timeout(RECEIPT_WAIT, exchange).await.ok().flatten();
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
        let couriers = Arc::new(Couriers::default());
        let (old_down, mut old) = mpsc::channel(1);
        let (new_down, mut new) = mpsc::channel(1);
        let (first, second) = (couriers.open(old_down), couriers.open(new_down));
        couriers.met(first, client("a"));
        couriers.met(second, client("a"));
        let asking = Arc::clone(&couriers);
        let asked =
            tokio::spawn(async move { asking.hand(&client("a"), &Default::default()).await });
        couriers.receipt(nonce(new.recv().await), false);
        couriers.receipt(nonce(old.recv().await), true);
        assert!(asked.await.expect("no panic"));
        assert!(couriers.lock().receipts.is_empty());
    }

    #[tokio::test]
    async fn nobody_takes_a_command_for_a_client_that_is_not_there() {
        let couriers = Couriers::default();
        let (down, mut incoming) = mpsc::channel(1);
        let session = couriers.open(down);
        couriers.met(session, client("a"));
        assert!(!couriers.hand(&client("b"), &Default::default()).await);
        couriers.left(session, &client("a"));
        assert!(!couriers.hand(&client("a"), &Default::default()).await);
        couriers.met(session, client("a"));
        couriers.close(session);
        assert!(!couriers.hand(&client("a"), &Default::default()).await);
        assert!(incoming.recv().await.is_none());
    }
}
