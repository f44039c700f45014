//! The new history of a restored broker group. See decision 30.

mod apply;
pub(crate) mod commands;
mod forks;
mod rebuild;

pub use commands::EndHistory;
pub use forks::{AdmitReader, PutFormerReaders, ResumeHistory};
pub use rebuild::RebuildTopic;
