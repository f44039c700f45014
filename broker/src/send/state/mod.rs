//! Applies `Append`, once for each send.

mod append;
pub(crate) mod dedupe;
mod fingerprints;
