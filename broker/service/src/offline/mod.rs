//! The commands that work on a data directory while no broker runs in it.

mod inspect;
pub mod restore;
