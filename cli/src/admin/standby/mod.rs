//! Commands for the standbys in a second region.

mod groups;
mod levels;
pub(super) mod lost;
mod missing;
pub(super) mod promote;
pub(super) mod rejoin;
pub(crate) mod resume;
pub(super) mod status;
pub(super) mod switch;
mod takeover;
