//! Follower reads for classic pulls: batched read index requests, and delivery statistics that
//! are reported to the leader. See decision 31.

pub(crate) mod rounds;
pub(crate) mod served;
pub(crate) mod task;
