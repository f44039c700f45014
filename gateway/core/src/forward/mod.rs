//! Takes a request to the leader of a broker group and its response back, through a failover.

pub(crate) mod call_stream;
pub mod channels;
pub(crate) mod delivery_reports;
pub mod forwarder;
pub(crate) mod handover;
pub(crate) mod hops;
pub mod operation;
pub(crate) mod poll_response;
pub(crate) mod read_index;
pub(crate) mod receive_stream;
pub(crate) mod registrations;
pub mod retry;
mod streamed;
pub(crate) mod succession;
mod user_sync;
