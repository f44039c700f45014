//! The requests of producers and consumers. Each handler authorizes its request first.

pub(super) mod assignment;
mod commit_audit;
mod future_topics;
pub(super) mod locks;
pub(super) mod members;
pub(super) mod offsets;
pub(super) mod pop;
pub(super) mod pull;
pub(super) mod recall;
pub(super) mod reply;
pub(super) mod retry;
pub(super) mod routes;
mod stuck_consumers;
pub(super) mod tickets;
pub(super) mod transactions;
