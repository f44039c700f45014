//! Shared core: the command table, the state machine, the store and proposals.

pub(crate) mod alarm;
pub(crate) mod broker;
pub(crate) mod commands;
pub(crate) mod error;
pub(crate) mod fault;
pub(crate) mod keys;
pub(crate) mod level_task;
pub(crate) mod machine;
pub(crate) mod message_reader;
pub(crate) mod propose;
pub(crate) mod response_size;
mod responses;
pub(crate) mod signals;
pub(crate) mod state;
pub(crate) mod store;
pub(crate) mod view;

pub(crate) use broker::{Broker, ReadConsistency};
pub(crate) use commands::{
    outcome::{Effect, Outcome, Rejection},
    table::{Added, Command},
};
pub(crate) use propose::unexpected;
pub(crate) use state::replicated::{ApplyContext, State};
pub(crate) use view::View;
