//! Changes of this node's NameServers at run time: the checks of a new list, the reload of the
//! settings file, and the directory's part. The registration follows the list by itself.

use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use gateway_core::RemoteDirectory;
use gateway_core::transport::Transport;
use proto::registry::{SnapshotRequest, registry_client::RegistryClient};
use proto::{ErrorChain, limits::GRPC_BYTES};
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tonic::{Code, transport::Endpoint};
use tracing::{error, info, warn};

use crate::operations::Broker;
use crate::replica::name_servers::NameServerChecks;
use crate::settings::EffectiveConfig;

/// The time that a new NameServer has to respond. Apache's tools wait 5 s for the whole change.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes the directory watch the NameServers in force. Runs until dropped.
pub(super) async fn follow(broker: Arc<Broker>, directory: Arc<RemoteDirectory>) {
    let name_servers = &broker.replica.name_servers;
    let mut changes = name_servers.subscribe();
    loop {
        let addresses = changes.borrow_and_update().clone();
        let own = name_servers.own();
        if addresses != own {
            warn!(
                in_force = addresses.join(","),
                own = own.join(","),
                "updateBrokerConfig overrides namesrv; put the new list into this node's settings too"
            );
        }
        directory.set_name_servers(&addresses);

        if changes.changed().await.is_err() {
            return;
        }
        info!(name_servers = name_servers.current().join(","), "the NameServers have changed");
    }
}

/// Reads `namesrv` from the settings file again.
#[derive(Debug)]
pub(super) struct Reloader {
    pub(super) effective: EffectiveConfig,
    /// It is set when the replica has started.
    pub(super) broker: OnceLock<Weak<Broker>>,
}

impl Reloader {
    /// The error is the reason for the supervisor, and has been logged.
    pub(super) async fn reload(self: Arc<Self>) -> Result<(), String> {
        self.try_reload().await.map_err(|why| {
            error!(error = %why, "failed to reload namesrv; the old list stays in use");
            format!("namesrv is unchanged: {why}")
        })
    }

    async fn try_reload(self: Arc<Self>) -> Result<(), String> {
        let reloader = Arc::clone(&self);
        let read = spawn_blocking(move || reloader.effective.read_name_servers()).await;
        let read = read.expect("reading settings does not panic");
        let Some(list) = read.map_err(|error| ErrorChain(&error).to_string())? else {
            return Ok(());
        };

        match self.broker.get().and_then(Weak::upgrade) {
            Some(broker) => broker.replica.reload_name_servers(list.clone()).await?,
            None if list.addresses == self.effective.config.namesrv.0 => {}
            None => return Err("the broker is still starting; reload it again".to_owned()),
        }
        info!(value = list.addresses.join(","), origin = list.origin, "namesrv reloaded");
        Ok(())
    }
}

pub(super) struct Checks {
    pub(super) transport: Transport,
    pub(super) cluster: String,
}

impl fmt::Debug for Checks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Checks").finish_non_exhaustive()
    }
}

impl Checks {
    async fn probe(&self, address: &str) -> Result<(), String> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"));
        let channel = self.transport.channel(&endpoint.map_err(|error| error.to_string())?);
        let mut client = RegistryClient::new(channel).max_decoding_message_size(GRPC_BYTES);
        let request = SnapshotRequest { cluster: self.cluster.clone() };

        match timeout(PROBE_TIMEOUT, client.snapshot(request)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(status)) if status.code() == Code::Unimplemented => {
                Err("it is another kind of server".to_owned())
            }
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err(format!("no response within {PROBE_TIMEOUT:?}")),
        }
    }
}

impl NameServerChecks for Checks {
    fn check_addresses(&self, addresses: Vec<String>) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let outcomes = join_all(addresses.iter().map(|address| self.probe(address))).await;
            for (address, outcome) in addresses.iter().zip(outcomes) {
                outcome.map_err(|why| {
                    format!(
                        "the broker reaches no RaftMQ NameServer at {address} ({why}); correct the \
                         address, or start that NameServer first"
                    )
                })?;
            }
            Ok(())
        })
    }
}
