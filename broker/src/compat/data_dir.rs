//! The data directory and its lock.

pub use crate::node::data_dir::{DataDir, DataDirError};
