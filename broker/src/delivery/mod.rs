//! The leader's volatile delivery state: long polls, reservations and the selection of messages.

pub(crate) mod budget;
pub(crate) mod lanes;
pub(crate) mod long_poll;
pub(crate) mod plan;
pub(crate) mod readers;
pub(crate) mod waiting;

pub use crate::compat::delivery::*;
