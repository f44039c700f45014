//! Exports a history to the formats of third-party checkers, for independent verification.

mod appends;
mod edn;
mod elle;
mod porcupine;

pub use edn::edn;
pub use elle::{Exported, elle};
pub use porcupine::porcupine;
