//! Connects a started replica to its cluster: the directory, the gateway and the registration.

use std::sync::Arc;

use gateway_core::HandoverClient;
use gateway_core::directory::RemoteDirectoryConfig;
use gateway_core::{Gateway, RemoteDirectory};

use super::environment::Environment;
use super::replica::StartedReplica;
use crate::api::adapter::BrokerAdapter;
use crate::node::endpoints::NodeEndpoints;
use crate::node::name_servers::Checks;
use crate::node::registration::Registration;
use crate::operations::Broker;
use crate::settings::{Config, RouteMode};

/// A broker with the parts that route requests to it and to other nodes.
#[derive(Debug)]
pub(crate) struct AccessPoint {
    pub(super) broker: Arc<Broker>,
    pub(crate) gateway: Gateway,
    pub(crate) directory: Arc<RemoteDirectory>,
    pub(crate) endpoints: Arc<NodeEndpoints>,
    pub(super) registration: Registration,
}

impl AccessPoint {
    pub(super) fn start(environment: &Environment, replica: &StartedReplica) -> Self {
        let config = &environment.effective.config;
        let transport = environment.security.transport();
        let broker = Arc::clone(&replica.broker);
        let directory = Arc::new(RemoteDirectory::start(
            transport.clone(),
            RemoteDirectoryConfig {
                name_servers: broker.replica.name_servers.current(),
                cluster: config.cluster.clone(),
                needs_registration: config.dev,
            },
        ));
        broker
            .handover
            .peers
            .get_or_init(|| HandoverClient::new(transport.clone(), directory.clone()));

        let checks = Checks { transport: transport.clone(), cluster: config.cluster.clone() };
        broker.replica.name_servers.checks.get_or_init(|| Box::new(checks));
        environment.reloader.broker.get_or_init(|| Arc::downgrade(&broker));

        let boot_id = rand::random();
        let gateway = Gateway::start(
            &environment.security,
            gateway_config(config, environment.advertised().to_owned(), boot_id),
            Arc::clone(&broker.replica.capacity),
            Arc::new(BrokerAdapter::new(Arc::clone(&broker))),
            directory.clone(),
        );
        let endpoints = NodeEndpoints::new(Arc::clone(&broker), gateway.hops().clone());
        let registration = Registration {
            broker: Arc::clone(&broker),
            cluster: config.cluster.clone(),
            node_id: replica.node_id,
            boot_id,
            client_addresses: environment.client_addresses.clone(),
            name_servers: broker.replica.name_servers.current(),
            platform: Arc::clone(&replica.platform),
        };
        Self { broker, gateway, directory, endpoints, registration }
    }
}

fn gateway_config(config: &Config, advertised: String, boot_id: u64) -> gateway_core::Config {
    let mut gateway = gateway_core::Config::new(advertised, boot_id);
    gateway.route_mode = match config.route.mode {
        RouteMode::AccessPoint => gateway_core::RouteMode::AccessPoint,
        RouteMode::Split => gateway_core::RouteMode::Split,
        RouteMode::Direct => gateway_core::RouteMode::Direct,
    };
    gateway.clients_max = config.limits.clients;
    gateway
}
