//! Released names that were replaced.

use std::collections::BTreeMap;

use super::{EffectiveConfig, MergedConfig};
#[doc(hidden)]
pub use super::{EffectiveConfig as Book, MergedConfig as LaidOver};

impl EffectiveConfig {
    #[doc(hidden)]
    pub fn with(&self, live: &BTreeMap<String, String>) -> MergedConfig {
        self.merge(live)
    }
}
