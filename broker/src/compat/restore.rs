//! `broker restore`: creates a replica from a backup.

pub use crate::settings::subcommands::Restore;
