//! The cluster's clients, as reported to this leader by access points.

pub(crate) mod handed_out;

pub use crate::compat::sessions::*;
