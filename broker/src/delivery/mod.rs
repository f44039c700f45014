//! The leader's volatile side of delivery: long polls, reservations, and the choice of messages
//! (`plan`). The replicated side is `state::delivery`, and the requests are in `ops::consume`.

mod budget;
mod lanes;
mod long_poll;
pub(crate) mod plan;
mod readers;
pub(crate) mod subscribers;
mod waiting;

pub use budget::{Budget, Lease};
pub use lanes::{Lane, Lanes, Marked, Marks, Reservation};
pub use long_poll::{Full, LongPolls, Place, WaitId};
pub use readers::{Reader, Readers};
pub use waiting::{Wait, Waiting};
