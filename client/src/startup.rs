//! Starts a client: routes, sessions, the server's settings, background tasks.

use std::sync::Arc;

use futures::future::join_all;
use proto::net;
use tokio::{sync::mpsc, time::sleep};

use crate::{
    ClientConfig, Error, Outcome, background,
    client::{Client, TransactionCheck},
    session,
    settings::Role,
};

/// Discovers the access points, fetches the routes of the role's topics, opens the sessions, and
/// waits for the server's settings.
pub(crate) async fn connect(
    config: ClientConfig,
    role: Role,
    avoid_slow: bool,
) -> Result<(Arc<Client>, mpsc::Receiver<TransactionCheck>), Error> {
    let (client, checks) = Client::new(config, role, avoid_slow).await?;
    let mut guard = StopGuard(Some(Arc::clone(&client)));
    client.access_points().iter().for_each(|address| net::prefetch(address.as_str()));
    let topics = client.role.borrow().topics();
    for topic in &topics {
        client.route(topic).await?;
    }
    session::reconcile(&client);
    join_all(client.sessions().iter().map(|address| net::first_lookup(address.as_str()))).await;
    wait_for_settings(&client).await?;
    background::start(&client);
    guard.0 = None;
    Ok((client, checks))
}

/// Waits for the first response to the client's settings.
async fn wait_for_settings(client: &Client) -> Result<(), Error> {
    let wait = client.config.request_timeout * 2;
    let mut server_settings = client.server_settings.subscribe();
    let mut failed = client.session_error.subscribe();
    let rejected = |error: &Option<Error>| {
        error.as_ref().is_some_and(|error| error.outcome() == Outcome::Rejected)
    };
    tokio::select! {
        biased;
        _ = server_settings.wait_for(Option::is_some) => return Ok(()),
        error = failed.wait_for(rejected) => {
            if let Some(error) = error.ok().and_then(|error| error.clone()) {
                return Err(error);
            }
        }
        () = sleep(wait) => {}
    }
    // For example, an untrusted certificate.
    let broken = client.session_error.borrow().clone();
    Err(broken.filter(|error| error.outcome() == Outcome::NotDone).unwrap_or_else(|| {
        let address = client.access_points().first().map(ToString::to_string);
        Error::Timeout { address: address.unwrap_or_default(), waited: wait }
    }))
}

/// Stops the tasks of a client whose startup fails or is cancelled.
struct StopGuard(Option<Arc<Client>>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        if let Some(client) = &self.0 {
            client.stop();
        }
    }
}
