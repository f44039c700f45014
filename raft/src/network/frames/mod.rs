//! Appends and term probes as length-prefixed frames, without HTTP/2; see
//! docs/protocol/peer-frames.md.

pub(crate) mod client;
mod codec;
pub(crate) mod server;
