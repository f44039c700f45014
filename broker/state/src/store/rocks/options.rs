//! RocksDB's options.
//!
//! No write, flush or checkpoint waits for a compaction, since a rewrite of the `queue` family can
//! take minutes. So RocksDB's write stalls are off, and spare threads keep the number of files low
//! in their place. Memtables stay bounded, because a write still waits for flushes, which have
//! threads of their own.

use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompactionStyle, DBCompressionType,
    LogLevel, Options, UniversalCompactOptions,
};

use super::RocksConfig;
use crate::store::kv::Family;

/// One for a long rewrite, one for the files that pile up behind it, and one for the newest files.
/// RocksDB uses more than one only while a family is behind.
const COMPACTION_THREADS: u32 = 3;
/// These threads also delete the files that a compaction has replaced, which takes one at a time.
const FLUSH_THREADS: u32 = 2;

pub(super) fn families(config: &RocksConfig) -> [ColumnFamilyDescriptor; Family::ALL.len()] {
    let cache = Cache::new_lru_cache(config.cache_bytes);
    Family::ALL.map(|f| ColumnFamilyDescriptor::new(f.name(), family_options(f, config, &cache)))
}

pub(super) fn options(memtable_bytes: usize) -> Options {
    // The crate has deprecated its setters for these, but `max_background_jobs` fixes their ratio.
    let threads = format!(
        "max_background_compactions={COMPACTION_THREADS};max_background_flushes={FLUSH_THREADS}"
    );
    let mut options =
        Options::default().get_options_from_string(threads).expect("RocksDB has these options");
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    // Otherwise a scan that outlives a compaction deletes the replaced files, under the state's lock.
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_bytes_per_sync(1 << 20);
    // Limits all memtables together, including those being flushed.
    options.set_db_write_buffer_size(memtable_bytes);
    // There is a single writer thread, so concurrent write support gains nothing.
    options.set_allow_concurrent_memtable_write(false);
    options.set_enable_write_thread_adaptive_yield(false);
    // Keep the footprint small and opening fast.
    options.set_max_open_files(256);
    options.set_table_cache_num_shard_bits(2);
    options.set_skip_stats_update_on_db_open(true);
    // Every start and snapshot reads the manifest. RocksDB raises this limit for a large store.
    options.set_max_manifest_file_size(64 << 10);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_log_level(LogLevel::Warn);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

pub(super) fn family_options(family: Family, config: &RocksConfig, cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(8 << 10);
    table.set_format_version(5);
    // Bounds the memory that open files use.
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);

    // Drops the blocks of deleted files from the cache, which they would otherwise fill. The crate
    // has no setter for it.
    let mut options = Options::default()
        .get_options_from_string("uncache_aggressiveness=300")
        .expect("RocksDB has this option");
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(config.memtable_bytes);
    // Absorbs flushes that briefly fall behind.
    options.set_max_write_buffer_number(4);
    // Memtables grow in steps of this size, so an idle broker uses little memory.
    options.set_arena_block_size(128 << 10);
    options.set_target_file_size_base(16 << 20);
    options.set_max_bytes_for_level_base(64 << 20);
    disable_compaction_stalls(&mut options);
    match family {
        // All queues grow at their ends concurrently, so every flush overlaps every other. Merging
        // files of similar size minimises write amplification.
        Family::Queue => {
            let mut universal = UniversalCompactOptions::default();
            universal.set_min_merge_width(4);
            options.set_compaction_style(DBCompactionStyle::Universal);
            options.set_universal_compaction_options(&universal);
            options.set_level_zero_file_num_compaction_trigger(8);
        }
        // Keys ascend: files never overlap and are moved down, not rewritten.
        Family::State | Family::Dedupe | Family::KeyLog | Family::Keys => {
            options.set_level_compaction_dynamic_level_bytes(true);
        }
    }
    options
}

/// At any of these limits, RocksDB delays or stops the writes of all families. Even a background
/// flush or a checkpoint blocks its caller for as long as one more file would reach them.
fn disable_compaction_stalls(options: &mut Options) {
    options.set_level_zero_slowdown_writes_trigger(i32::MAX);
    options.set_level_zero_stop_writes_trigger(i32::MAX);
    // A limit of 0 would mean none too, but would use all compaction threads at all times.
    options.set_soft_pending_compaction_bytes_limit(usize::MAX);
    options.set_hard_pending_compaction_bytes_limit(usize::MAX);
}
