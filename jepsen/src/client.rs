//! Minimal clients: one request has one outcome, with no retries and no route cache.

mod administration;
pub mod body;
mod listener;
pub(crate) mod lite;
mod membership;
pub mod message;
pub mod outcome;
mod parameters;
mod remoting;
pub mod rpc;
mod settings;
mod users;
mod wire;

pub use listener::{TransactionCheck, listen};
pub use outcome::Failure;
#[cfg(feature = "suite")]
pub(crate) use remoting::routed;
pub use remoting::{Remoting, RemotingState};
pub use rpc::Rpc;
pub use settings::puller;
pub use users::PROBED_TOPIC;
pub use wire::{SharedState, Wire, wire_resolution};
