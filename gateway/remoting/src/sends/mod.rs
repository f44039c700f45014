//! The send path. `prepare` translates a request, and `lanes` orders the sends and gathers them into
//! rounds. `round` takes each round to the leader, here or on another node, which proposes the rounds
//! of all access points together. A batch that its round leaves unfinished goes to `retry`,
//! which makes each `attempt` at the broker groups that `placement` names.

mod attempt;
mod batch;
pub(super) mod cancel;
mod in_flight;
pub(super) mod lanes;
mod linger;
mod placement;
pub(super) mod prepare;
mod responses;
mod retry;
mod round;
