//! Terminal interaction that commands share.

pub(super) mod confirmation;
pub(super) mod progress;
pub(super) mod time;
