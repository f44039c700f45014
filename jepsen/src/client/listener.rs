//! Receives a producer's transaction checks, which the cluster sends for timed-out transactions.

use std::time::Duration;

use proto::v2::ClientType;
use proto::v2::telemetry_command::Command;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::body;
use super::message::message_of;
use super::rpc::{Rpc, Telemetry};
use super::settings::producer;
use crate::history::Message;

/// The delay before the next access point is tried.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The heartbeat interval of the official clients.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// A transaction check.
#[derive(Debug, Clone)]
pub struct TransactionCheck {
    pub tx: Message,
    pub message_id: String,
    pub transaction: String,
}

/// Stays registered as a producer of `topics`, trying the access points in turn, and forwards
/// transaction checks. Returns when the receiver is dropped.
pub async fn listen(points: Vec<Rpc>, topics: Vec<String>, checks: mpsc::Sender<TransactionCheck>) {
    for rpc in points.iter().cycle() {
        if checks.is_closed() {
            return;
        }
        if let Ok((_, telemetry)) = rpc.telemetry(producer(&topics)).await {
            tokio::select! {
                () = forward_checks(telemetry, &checks) => {}
                () = send_heartbeats(rpc) => {}
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// A producer that times out gets no more checks.
async fn send_heartbeats(rpc: &Rpc) {
    let mut ticks = tokio::time::interval(HEARTBEAT_INTERVAL);
    loop {
        ticks.tick().await;
        // A failed connection is detected on the telemetry stream.
        let _ = rpc.heartbeat(None, ClientType::Producer).await;
    }
}

/// Reads checks as they arrive, and drops them if the channel is full; the broker repeats them. A
/// queued check would be stale, and its response seconds late.
async fn forward_checks(mut telemetry: Telemetry, checks: &mpsc::Sender<TransactionCheck>) {
    while let Ok(Some(command)) = telemetry.down.message().await {
        let Some(Command::RecoverOrphanedTransactionCommand(request)) = command.command else {
            continue;
        };
        let message = request.message.unwrap_or_default();
        let message_id = message.system_properties.unwrap_or_default().message_id;
        let tx = body::message(&message.body).or_else(|| message_of(&message_id));
        let Some(tx) = tx else { continue };
        let check = TransactionCheck { tx, message_id, transaction: request.transaction_id };
        if let Err(TrySendError::Closed(_)) = checks.try_send(check) {
            return;
        }
    }
}
