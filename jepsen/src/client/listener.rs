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

/// Before the next access point is tried.
const PAUSE: Duration = Duration::from_millis(100);

/// How often official clients say that they live.
const HEARTBEAT: Duration = Duration::from_secs(10);

/// What the cluster asks.
#[derive(Debug, Clone)]
pub struct Question {
    pub tx: Message,
    pub message_id: String,
    pub transaction: String,
}

/// Stays introduced as a producer of `topics`, at one access point after the other, and hands on
/// what is asked. Ends when nobody wants questions any more.
pub async fn listen(points: Vec<Rpc>, topics: Vec<String>, questions: mpsc::Sender<Question>) {
    for rpc in points.iter().cycle() {
        if questions.is_closed() {
            return;
        }
        if let Ok((_, telemetry)) = rpc.telemetry(producer(&topics)).await {
            tokio::select! {
                () = hear(telemetry, &questions) => {}
                () = live(rpc) => {}
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Who is silent for long is asked nothing any more.
async fn live(rpc: &Rpc) {
    let mut ticks = tokio::time::interval(HEARTBEAT);
    loop {
        ticks.tick().await;
        // The stream tells whether anybody is there.
        let _ = rpc.heartbeat(None, ClientType::Producer).await;
    }
}

/// Reads as fast as the cluster asks. What nobody has time for is let go, and asked again; if it waited
/// here and on its way, its answer would be seconds late, and the question out of date.
async fn hear(mut telemetry: Telemetry, questions: &mpsc::Sender<Question>) {
    while let Ok(Some(command)) = telemetry.down.message().await {
        let Some(Command::RecoverOrphanedTransactionCommand(asked)) = command.command else {
            continue;
        };
        let message = asked.message.unwrap_or_default();
        let message_id = message.system_properties.unwrap_or_default().message_id;
        let tx = body::message(&message.body).or_else(|| message_of(&message_id));
        let Some(tx) = tx else { continue };
        let question = Question { tx, message_id, transaction: asked.transaction_id };
        if let Err(TrySendError::Closed(_)) = questions.try_send(question) {
            return;
        }
    }
}
