//! The data directory and its lock.

pub use crate::store::data_dir::{DataDir, DataDirError};
