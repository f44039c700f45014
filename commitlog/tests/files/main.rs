//! Tests of the log's files under every kind of shutdown and crash.

mod crash;
mod format;
mod gaps;
mod kill;
mod log;
mod manual;
mod model;
mod node;
mod ranges;
mod repair;
mod replace;
mod unsynced;
