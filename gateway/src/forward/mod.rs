//! Takes a request to the leader of a broker group and its response back, through a failover.

pub(crate) mod answer;
pub(crate) mod answers;
pub(crate) mod channels;
pub(crate) mod forwarder;
pub(crate) mod hops;
pub(crate) mod operation;
pub(crate) mod retry;
pub(crate) mod send_stream;
mod user_sync;
