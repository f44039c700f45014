//! The log as files: what it keeps, through every way in which a machine can stop.

mod by_hand;
mod common;
mod crash;
mod format;
mod kill;
mod log;
mod mend;
mod model;
mod replace;
mod unsynced;
