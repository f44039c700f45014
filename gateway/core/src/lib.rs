//! The access point that brokers and NameServers share: any of them serves any client.
//!
//! This crate is no interface: programs use `gateway`, which re-exports the released items. What is
//! `#[doc(hidden)]` outside `compat` is for our own crates only.
//!
//! A request passes through these modules in order:
//!
//! | module | purpose |
//! |---|---|
//! | [`listener`] | accepts connections: PROXY protocol, TLS, node authentication |
//! | `grpc`, [`server`] | protocol adapter: decodes the request and its credentials, encodes the response |
//! | [`remoting`] | settings and codecs of the classic protocol, whose adapter is `gateway-remoting` |
//! | [`auth`] | authenticates the caller, authorizes the request |
//! | `routing`, [`admin`] | chooses the broker groups that serve it |
//! | `forward`, [`local`] | runs it on their leaders: another node, or this one |
//!
//! They use:
//!
//! | module | purpose |
//! |---|---|
//! | [`directory`] | leaders and topics, learned from NameServers and from the node itself |
//! | `clients` | connected clients, and the sessions that report them to leaders |
//! | [`capacity`] | the limits on the buffers and long polls of the whole node |
//! | [`transport`] | certificates, the cluster secret, and connections to other nodes |
//! | `audit` | the log and counters of refusals and administrative changes |
//! | [`status`] | the RocketMQ codes of the gateway's own refusals |
//! | `process` | settings, logging and metrics endpoints |
//! | `supervisor` | systemd's notification protocol |
//!
//! Invariants:
//! - with access control on, a request that was not authorized is not routed;
//! - a request is forwarded at most once;
//! - a request that may have been executed never ends as *not applied*;
//! - every wait is bounded, and ends early when the directory changes;
//! - dropping a client's stream cancels its requests.
//!
//! Generic code and the body of an `async fn` are compiled in the crate that uses them. To keep
//! this crate from being compiled again in each server, its generic public types only wrap trait
//! objects, and large futures are boxed before they leave it.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]
#![allow(missing_debug_implementations, reason = "the API check covers the released types")]
#![allow(rustdoc::private_intra_doc_links, reason = "its readers are maintainers")]

pub mod access_point;
pub mod admin;
mod audit;
pub mod auth;
mod caller;
pub mod capacity;
mod clients;
mod compat;
mod config;
mod delegate;
pub mod directory;
pub mod forward;
mod gateway;
mod grpc;
pub mod listener;
pub mod local;
mod namespace;
mod process;
pub mod remoting;
pub mod routing;
mod security;
pub mod status;
mod supervisor;
pub mod transport;

/// Items that only RaftMQ's own crates use. They are no interface, and change with any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::{
        admin::{audit::record::audit_broker_change, declaration::AdminRequest},
        auth::store::confirm_users,
        directory::{
            remote::{is_known_leaderless, set_name_servers},
            table::REBUILT_VERSION,
        },
        forward::{
            handover::HandoverClient, registrations::RegistrationFetcher,
            succession::SuccessionClient,
        },
        gateway::{
            classic_connections, divert_clients, has_session, release_clients, serve_clients,
        },
        listener::silent::SilentPorts,
        process::{build_info, log_level::mute_library, memory},
        remoting::{client_reset::client_reset, latency::RequestLatencies},
        transport::reload::reload_with_settings,
    };

    /// systemd's notification protocol.
    pub mod supervisor {
        pub use crate::supervisor::{
            Failure, Readiness, record_ready_stop, report_failure, report_readiness, start_failure,
        };
    }
}

pub use self::{
    admin::{AdminFanout, AdminSwitch, OfficialAdmin, Protected},
    caller::{Caller, DEADLINE_MAX, NO_DEADLINE},
    clients::settings,
    compat::*,
    config::{CLIENTS_MAX, Config, HOLD, RouteMode, UnknownRouteMode},
    directory::{Directory, GroupView, MemberView, RemoteDirectory, SharedDirectory, TopicRoute},
    forward::{hops::Hops, read_index::ReadIndexClient},
    gateway::Gateway,
    grpc::{admission::Admission, rules::is_administrative_change, server},
    listener::{Io, TlsConfig},
    local::{LeaderError, Local, NoLocal, PullStream, ReceiveStream},
    process::{
        blocking::run_blocking, http_endpoints, layers, log_level::LogLevel, logging, otlp,
        panic::exit_on_panic, server_config,
    },
    routing::{endpoints::DialledAuthority, placement::fifo_queue},
    security::{Security, SecurityConfig, SecurityError},
};
