//! Fake servers for the binaries to run against.

pub(crate) mod admin;
pub(crate) mod broker;
#[path = "../../../../client/tests/scripted/mocks/loopback.rs"]
mod loopback;
