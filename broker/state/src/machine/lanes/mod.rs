//! Lanes: consumer groups that take some of the messages of another one, their base. Decision 73 has
//! the reasons.
//!
//! A [`Division`] says who gets each message of a topic. A change starts a new period at the end of
//! each queue, so the owner of a stored message never changes, and every replica that has a message
//! knows its owner.
//!
//! A lane has offsets in a topic only while it is open or closing there. Its unfinished messages go
//! to the base as new entries that only the base receives (`apply/lanes.rs`).

mod commands;
mod division;
mod state;

pub use commands::{ChangeLanes, HastenRetries, LaneChange, LaneReturn, RemoveLane};
pub(crate) use division::{Claim, Selector};
pub use division::{Division, LaneState};
pub use state::{Lane, Lanes};
