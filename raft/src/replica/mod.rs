//! One running replica: its public handle, startup, shared state, background tasks and status.

pub(crate) mod catch_up;
mod distance;
pub(crate) mod empty;
pub(crate) mod fatal;
mod full_quorum;
pub(crate) mod group;
pub(crate) mod handles;
pub(crate) mod health;
mod history_check;
pub(crate) mod local;
pub(crate) mod members;
pub(crate) mod open;
pub(crate) mod peers;
mod placement;
pub(crate) mod services;
mod serving;
pub(crate) mod shared;
pub(crate) mod startup;
pub(crate) mod stats;
pub(crate) mod status;
