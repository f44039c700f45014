//! The leader's volatile delivery state: long polls, reservations and the selection of messages.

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
