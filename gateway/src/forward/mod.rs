//! Takes a request to the leader of a broker group and its response back, through a failover.

pub(crate) mod channels;
pub(crate) mod delivery_reports;
pub(crate) mod forwarder;
pub(crate) mod hops;
pub(crate) mod operation;
pub(crate) mod receive_stream;
pub(crate) mod retry;
pub(crate) mod send_stream;
mod user_sync;
