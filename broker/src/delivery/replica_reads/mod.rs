//! What a replica needs to serve classic pulls from its own log: rounds that show its state to be
//! current, and reports that keep the leader's statistics complete. See decision 31.

pub(crate) mod rounds;
pub(crate) mod served;
pub(crate) mod task;
