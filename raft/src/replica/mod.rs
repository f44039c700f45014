//! One running replica: its public handle, startup, shared state, background tasks and status.

pub(crate) mod catch_up;
mod distance;
pub(crate) mod fatal;
pub(crate) mod group;
pub(crate) mod handles;
pub(crate) mod health;
pub(crate) mod local;
pub(crate) mod open;
pub(crate) mod peers;
mod placement;
pub(crate) mod services;
pub(crate) mod shared;
pub(crate) mod startup;
pub(crate) mod stats;
pub(crate) mod status;
