//! Gets a push consumer going again whose pulls were lost with a connection (decision 56).
//!
//! Java 4 and Go wait 30 s for the response to such a pull, although they dial again at their next
//! request. Only a rebalance makes them pull sooner, so the replica that has the new connection
//! forces one:
//!
//! 1. The replicas behind a shared address watch each other ([`replicas`]). After a crash, the
//!    survivors ask their consumers to rebalance, which makes them dial again ([`wake_up`]).
//! 2. A replica that may have such a new connection checks it ([`recovery`], [`checks`]). It asks the
//!    client for its queues ([`consumer`], [`running_info`]), and all replicas for their open pulls
//!    ([`readers`], [`service`]).
//! 3. A queue that the client holds, does not pull and has no open pull for has lost its pull
//!    ([`suspects`]).
//! 4. Once the client has run out of work, the replica omits it from the member lists on that
//!    connection until it has dropped those queues, and then lets it take them again ([`rebalance`]).
//!
//! Invariants:
//! - only requests that were read get a response, on their own connection;
//! - no other client sees a changed member list;
//! - a wrong verdict costs one rebalance, in which the client resumes at its committed offsets.

pub(super) mod checks;
pub(super) mod consumer;
pub(super) mod readers;
mod rebalance;
pub(super) mod recovery;
pub(super) mod replicas;
mod running_info;
pub(crate) mod service;
mod suspects;
pub(super) mod wake_up;
