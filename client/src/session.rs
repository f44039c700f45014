//! Sessions: Telemetry streams that send the client's settings and receive the server's settings
//! and commands. A broken stream is reopened.

use std::{sync::Arc, time::Duration};

use proto::v2::{self, telemetry_command::Command};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tracing::debug;

use crate::{Error, address::Address, client::Client, error::check, settings::ServerSettings};

/// The deadline of a long-lived stream: the protocol requires one.
pub(crate) const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3600);
/// Delay before a broken stream is reopened.
const PAUSE: Duration = Duration::from_secs(1);
/// Interval at which the settings are resent, as in the official clients.
const REPEAT: Duration = Duration::from_secs(300);
/// Maximum number of commands queued for the connection.
const WAITING: usize = 4;

/// A broker's check of a transaction that its producer left open.
#[derive(Debug)]
pub(crate) struct Orphan {
    pub(crate) message: v2::Message,
    pub(crate) transaction_id: String,
    /// The address that sent the check, and that gets the resolution.
    pub(crate) address: Address,
}

/// Keeps a stream to one address open until `stop` becomes true.
pub(crate) async fn keep(client: Arc<Client>, address: Address, mut stop: watch::Receiver<bool>) {
    loop {
        let end = tokio::select! {
            end = converse(&client, &address) => end,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        if let Err(error) = end {
            debug!(%address, %error, "telemetry stream broke");
            client.warn_if_denied(&error);
            client.session_error.send_replace(Some(error));
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Runs one stream until it ends.
async fn converse(client: &Arc<Client>, address: &Address) -> Result<(), Error> {
    let mut role = client.role.subscribe();
    let (up, outgoing) = mpsc::channel(WAITING);
    let settings = || {
        let mut settings = client.role.borrow().to_wire(&client.config);
        settings.access_point = Some(address.to_wire());
        v2::TelemetryCommand { status: None, command: Some(Command::Settings(settings)) }
    };
    role.mark_unchanged();
    // Cannot fail or block: the channel is empty, and its receiver is alive.
    let _ = up.send(settings()).await;
    let request = client.request(ReceiverStream::new(outgoing), FOR_EVER);
    let wait = client.config.request_timeout;
    let mut messaging = client.pool.messaging(address)?;
    let opened = timeout(wait, messaging.telemetry(request)).await;
    let opened = opened
        .map_err(|_| Error::Timeout { address: address.to_string(), waited: wait })?
        .map_err(|status| Error::transport(address.as_str(), status))?;
    let mut down: Streaming<v2::TelemetryCommand> = opened.into_inner();
    let mut again = Instant::now() + REPEAT;
    loop {
        tokio::select! {
            said = down.message() => {
                match said.map_err(|status| Error::transport(address.as_str(), status))? {
                    Some(command) => {
                        let verdict = check(address.as_str(), command.status.as_ref());
                        if let Some(denied) = verdict.err().filter(Error::is_access_denied) {
                            return Err(denied);
                        }
                        if let Some(answer) = heard(client, address, command) {
                            // Drop the response if the queue is full: the server repeats the
                            // command.
                            let _ = up.try_send(answer);
                        }
                    }
                    None => return Ok(()),
                }
            }
            changed = role.changed() => {
                if changed.is_err() || up.send(settings()).await.is_err() {
                    return Ok(());
                }
            }
            () = tokio::time::sleep_until(again) => {
                again = Instant::now() + REPEAT;
                if up.send(settings()).await.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

/// Handles a command from the server. Returns the response to send, if any.
fn heard(
    client: &Arc<Client>,
    address: &Address,
    command: v2::TelemetryCommand,
) -> Option<v2::TelemetryCommand> {
    let unsupported = |command| {
        let code = v2::Code::Unsupported.into();
        let status = v2::Status { code, message: "not supported by this client".to_owned() };
        Some(v2::TelemetryCommand { status: Some(status), command: Some(command) })
    };
    match command.command {
        Some(Command::Settings(settings)) => {
            client.told.send_replace(Some(ServerSettings::from_wire(&settings)));
            None
        }
        Some(Command::RecoverOrphanedTransactionCommand(command)) => {
            let message = command.message?;
            let transaction_id = command.transaction_id;
            let orphan = Orphan { message, transaction_id, address: address.clone() };
            // Drop the check if the queue is full: the broker repeats it later.
            let _ = client.orphans.try_send(orphan);
            None
        }
        Some(Command::PrintThreadStackTraceCommand(asked)) => {
            unsupported(Command::ThreadStackTrace(v2::ThreadStackTrace {
                nonce: asked.nonce,
                thread_stack_trace: None,
            }))
        }
        Some(Command::VerifyMessageCommand(asked)) => {
            unsupported(Command::VerifyMessageResult(v2::VerifyMessageResult {
                nonce: asked.nonce,
            }))
        }
        Some(Command::ReconnectEndpointsCommand(_)) => {
            client.refresh.notify_one();
            None
        }
        Some(Command::NotifyUnsubscribeLiteCommand(command)) => {
            client.lite_topics().remove(&command.lite_topic);
            None
        }
        Some(_) | None => None,
    }
}
