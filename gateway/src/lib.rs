//! The access point that brokers and NameServers share: any of them serves any client.
//!
//! A request passes through these modules in order:
//!
//! | module | does |
//! |---|---|
//! | [`listener`] | accepts connections |
//! | `grpc` | protocol adapter: decodes the request and its credentials, encodes the response |
//! | `routing`, [`admin`] | chooses the broker groups that serve it |
//! | `forward`, [`local`] | runs it on their leaders: another node, or this one |
//!
//! They use:
//!
//! | module | does |
//! |---|---|
//! | [`directory`] | leaders and topics, learned from NameServers and from the node itself |
//! | `clients` | connected clients, and the sessions that report them to leaders |
//! | [`status`] | the RocketMQ codes of the gateway's own refusals |
//! | `process` | settings, logging and metrics endpoints |
//!
//! What always holds:
//! - a request is forwarded once at most;
//! - a request that may have been executed never ends as *not done*;
//! - every wait has a bound, and ends early when the directory changes;
//! - dropping a client's stream drops what was asked for it.
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

pub mod admin;
mod caller;
mod clients;
mod config;
pub mod directory;
mod forward;
mod gateway;
mod grpc;
pub mod listener;
pub mod local;
mod process;
mod routing;
pub mod status;

pub use self::{
    admin::{AdminFanout, AdminSwitch, OfficialAdmin},
    caller::{Caller, DEADLINE_MAX, NO_DEADLINE},
    clients::settings,
    config::{CLIENTS_MAX, Config, HOLD, RouteMode, UnknownRouteMode},
    directory::{Directory, GroupView, MemberView, RemoteDirectory, Shared, TopicRoute},
    forward::hops::Hops,
    gateway::Gateway,
    grpc::server,
    listener::{Io, TlsConfig},
    local::{Local, Miss, NoLocal, PullStream, ReceiveStream},
    process::{layers, log_level::LogLevel, logging, off_thread::off_thread, otlp, pages},
    routing::{endpoints::Dialled, placement::fifo_queue},
};
