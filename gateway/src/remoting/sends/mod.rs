//! The send path. `prepare` translates a request, and `lanes` orders and batches the sends. A batch
//! is stored by `direct` if it is plain and this node leads, and by `forward` in every other case.

mod batch;
pub(super) mod cancel;
mod direct;
mod forward;
mod in_flight;
pub(super) mod lanes;
mod linger;
pub(super) mod prepare;
