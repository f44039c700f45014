//! `broker inspect`: checks a data directory offline.

pub use crate::settings::subcommands::Inspect;
