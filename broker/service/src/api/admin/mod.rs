//! The admin service of this broker group.

pub mod backup;
pub mod changes;
mod connections;
mod groups;
pub mod guard;
mod handovers;
mod holds;
mod lite;
pub mod local;
mod lost_messages;
mod membership;
mod messages;
mod monitoring;
mod node;
mod operations;
mod queries;
pub(crate) mod queues;
pub mod replicas;
mod service;
pub mod specs;
pub mod standby;
mod stats;
mod subscriptions;
mod tier;
mod topics;
mod traces;
