//! The memory of the state's store.

use std::path::Path;

use gateway_core::memory::fit_cache;

use crate::store::RocksConfig;

/// The settings of a store at `path`, with caches that fit this process's memory limit.
pub fn store_config(path: &Path) -> RocksConfig {
    let mut config = RocksConfig::new(path);
    config.cache_bytes = fit_cache(config.cache_bytes);
    config.memtable_bytes = fit_cache(config.memtable_bytes);
    config
}
