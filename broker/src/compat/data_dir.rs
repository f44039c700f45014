//! The data directory and its lock.

pub use crate::data_dir::{DataDir, DataDirError};
