//! The admin API of an access point: each call goes to the leaders of the broker groups involved,
//! and their responses are merged.
//!
//! Each RPC is declared once, in `rpcs.rs`, and every step of a call reads that declaration:
//!
//! 1. The gRPC server checks the operator's token and the size of the request.
//! 2. [`Protected`] checks the permissions, and later filters the response.
//! 3. [`AdminSwitch`] at a broker, or [`AdminFanout`] at a NameServer, audits the call and routes it
//!    to the leaders, with the hop header.
//! 4. Each leader repeats the checks. Because of the header, its [`AdminSwitch`] passes the call to
//!    the broker's own implementation.
//!
//! A node that is itself one of the leaders takes the same steps, over a connection in memory.
//!
//! A new RPC needs its messages in `admin.proto`, its declaration, and its implementation in the
//! broker. If it merges the responses of several leaders, it also needs a method of `AdminFanout`.
//! A change of messages or offsets needs no RPC: it is a kind of `Operation`, see `operations/`.

pub mod audit;
mod calls;
pub(crate) mod declaration;
mod erased;
mod fanout;
mod filters;
mod group_options;
mod handovers;
mod inspection;
mod listings;
mod lite;
mod members;
mod merge;
mod messages;
mod nodes;
mod official;
mod official_subscriptions;
mod operations;
mod own_group;
mod permissions;
mod protected;
mod queries;
mod queue_counts;
mod queues;
mod replicas;
#[cfg(test)]
mod rights_test;
mod rpcs;
mod settings;
mod specs;
mod subscriptions;
mod switch;
mod topics;
mod traces;
mod transactions;
mod unreached;
mod users;
mod wrappers;

pub use self::{
    audit::{Origin, audit_backup, audit_broker_change},
    declaration::AdminRequest,
    fanout::AdminFanout,
    nodes::NodeAdmin,
    protected::Protected,
    switch::AdminSwitch,
};
pub(crate) use self::{declaration::request_limit, official::OfficialAdmin, wrappers::DynAdmin};
