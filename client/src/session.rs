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

use crate::{
    Error,
    address::Address,
    client::{Client, TransactionCheck},
    error::check,
    settings::ServerSettings,
};

/// The deadline of a long-lived stream: the protocol requires one.
pub(crate) const STREAM_DEADLINE: Duration = Duration::from_secs(365 * 24 * 3600);
/// Delay before a broken stream is reopened.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// Interval at which the settings are resent, as in the official clients.
const SETTINGS_INTERVAL: Duration = Duration::from_secs(300);
/// Maximum number of commands queued for the connection.
const QUEUE_CAPACITY: usize = 4;

/// Opens a session with every address in a route, or with the best access point while there is
/// no route, and closes all other sessions.
pub(crate) fn reconcile(client: &Arc<Client>) {
    let mut wanted = client.route_addresses();
    if wanted.is_empty() {
        let mut access = client.access_points();
        client.sort_by_health(&mut access);
        wanted.extend(access.into_iter().take(1));
    }
    let mut sessions = client.session_table();
    if client.is_closed() {
        return;
    }
    sessions.retain(|address, stop| {
        let keep = wanted.contains(address);
        if !keep {
            stop.send_replace(true);
        }
        keep
    });
    for address in wanted {
        sessions.entry(address.clone()).or_insert_with(|| {
            let stop = watch::Sender::new(false);
            let stopped = stop.subscribe();
            tokio::spawn(run(Arc::clone(client), address, stopped));
            stop
        });
    }
}

/// Keeps a stream to one address open until `stop` becomes true.
async fn run(client: Arc<Client>, address: Address, mut stop: watch::Receiver<bool>) {
    loop {
        let end = tokio::select! {
            end = run_stream(&client, &address) => end,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        if let Err(error) = end {
            debug!(%address, %error, "telemetry stream broke");
            client.warn_if_denied(&error);
            client.session_error.send_replace(Some(error));
        }
        tokio::select! {
            () = sleep(RECONNECT_DELAY) => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// Runs one stream until it ends.
async fn run_stream(client: &Arc<Client>, address: &Address) -> Result<(), Error> {
    let mut role = client.role.subscribe();
    let (up, outgoing) = mpsc::channel(QUEUE_CAPACITY);
    let settings = || {
        let mut settings = client.role.borrow().to_wire(&client.config);
        settings.access_point = Some(address.to_wire());
        v2::TelemetryCommand { status: None, command: Some(Command::Settings(settings)) }
    };
    role.mark_unchanged();
    // Cannot fail or block: the channel is empty, and its receiver is alive.
    let _ = up.send(settings()).await;
    let request = client.request(ReceiverStream::new(outgoing), STREAM_DEADLINE);
    let wait = client.config.request_timeout;
    let mut messaging = client.pool.messaging(address)?;
    let opened = timeout(wait, messaging.telemetry(request)).await;
    let opened = opened
        .map_err(|_| Error::Timeout { address: address.to_string(), waited: wait })?
        .map_err(|status| Error::transport(address.as_str(), status))?;
    let mut down: Streaming<v2::TelemetryCommand> = opened.into_inner();
    let mut again = Instant::now() + SETTINGS_INTERVAL;
    loop {
        tokio::select! {
            received = down.message() => {
                match received.map_err(|status| Error::transport(address.as_str(), status))? {
                    Some(command) => {
                        let status = check(address.as_str(), command.status.as_ref());
                        if let Some(denied) = status.err().filter(Error::is_access_denied) {
                            return Err(denied);
                        }
                        if let Some(response) = handle_command(client, address, command) {
                            // Drop the response if the queue is full: the server repeats the
                            // command.
                            let _ = up.try_send(response);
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
                again = Instant::now() + SETTINGS_INTERVAL;
                if up.send(settings()).await.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

/// Handles a command from the server. Returns the response to send, if any.
fn handle_command(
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
            client.server_settings.send_replace(Some(ServerSettings::from_wire(&settings)));
            None
        }
        Some(Command::RecoverOrphanedTransactionCommand(command)) => {
            let message = command.message?;
            let transaction_id = command.transaction_id;
            let transaction_check =
                TransactionCheck { message, transaction_id, address: address.clone() };
            // Drop the check if the queue is full: the broker repeats it later.
            let _ = client.checks.try_send(transaction_check);
            None
        }
        Some(Command::PrintThreadStackTraceCommand(request)) => {
            unsupported(Command::ThreadStackTrace(v2::ThreadStackTrace {
                nonce: request.nonce,
                thread_stack_trace: None,
            }))
        }
        Some(Command::VerifyMessageCommand(request)) => {
            unsupported(Command::VerifyMessageResult(v2::VerifyMessageResult {
                nonce: request.nonce,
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
