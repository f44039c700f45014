//! Consumer group members, each registered while its stream is open.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use proto::v2;
use tokio::task::JoinHandle;

use super::outcome::Failure;
use super::rpc::{Rpc, Telemetry};
use super::settings::consumer;

/// A member's registration at one access point.
#[derive(Debug)]
struct Registration {
    rpc: Rpc,
    closed: Arc<AtomicBool>,
    reader: JoinHandle<()>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

/// The group members that one client has registered, if any.
#[derive(Debug, Default)]
pub(super) struct Members {
    registered: BTreeMap<String, Registration>,
}

impl Members {
    /// Registers the member at the access point of `rpc`, or sends a heartbeat if it is registered
    /// there. Returns its client.
    pub(super) async fn register(
        &mut self,
        rpc: &Rpc,
        kind: v2::ClientType,
        member: &str,
        group: &str,
        topics: &[String],
    ) -> Result<Rpc, Failure> {
        if let Some(known) = self.registered.get(member) {
            let open = !known.closed.load(Ordering::Relaxed);
            if open && known.rpc.address() == rpc.address() {
                known.rpc.heartbeat(Some(group), kind).await?;
                return Ok(known.rpc.clone());
            }
        }
        let rpc = rpc.apart(member);
        let (_, telemetry) = rpc.telemetry(consumer(kind, group, topics)).await?;
        let closed = Arc::new(AtomicBool::new(false));
        let reader = tokio::spawn(read(telemetry, Arc::clone(&closed)));
        let registration = Registration { rpc: rpc.clone(), closed, reader };
        self.registered.insert(member.to_owned(), registration);
        Ok(rpc)
    }

    /// Deregisters the member, through any access point.
    pub(super) async fn leave(
        &mut self,
        rpc: &Rpc,
        member: &str,
        group: &str,
    ) -> Result<(), Failure> {
        let rpc = rpc.apart(member);
        let left = rpc.notify_client_termination(Some(group)).await;
        self.registered.remove(member);
        left
    }

    /// `rpc` with the client id of the registered member, if there is one.
    pub(super) fn as_member(&self, rpc: Rpc) -> Rpc {
        match self.registered.keys().next() {
            Some(member) => rpc.beside(member),
            None => rpc,
        }
    }

    /// Closes the member's stream without deregistering.
    pub(super) fn crash(&mut self, member: &str) {
        self.registered.remove(member);
    }
}

/// Keeps the stream open by reading it.
async fn read(mut telemetry: Telemetry, closed: Arc<AtomicBool>) {
    while let Ok(Some(_)) = telemetry.down.message().await {}
    closed.store(true, Ordering::Relaxed);
}
