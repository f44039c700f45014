//! The on-disk key-value store, backed by RocksDB.
//!
//! The write-ahead log is disabled, because the CommitLog serves as one. Memtables of all families
//! are flushed atomically, so a crash leaves a prefix of the batches.

#[cfg(test)]
mod compaction_test;
mod options;
#[cfg(test)]
mod store_test;
mod trims;

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use proto::ErrorChain;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{ColumnFamily, DB, FlushOptions, ReadOptions, WriteBatch, WriteOptions};
use tokio::sync::watch;

use self::options::{families, options};
use self::trims::Trims;
use super::data_dir::empty;
use super::kv::{Batch, CheckpointVisitor, Durable, Edit, Error, Family, Kv, ScanVisitor};
use super::manifest;

/// Disk space that a flush or checkpoint needs in addition to the memtables: manifests, filters and
/// indexes.
const FLUSH_OVERHEAD_BYTES: u64 = 16 << 20;

/// How long a write waits for RocksDB to recover once disk space is available again. After a flush
/// runs out of space, RocksDB accepts writes only after its next retry, which happens every 5 s.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(8);
const RECOVERY_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The location and memory limits of the store.
#[derive(Debug, Clone)]
pub struct RocksConfig {
    /// Directory of the store. Created when missing.
    pub path: PathBuf,
    /// Total size of the block cache. Default 16 MiB.
    pub cache_bytes: usize,
    /// Combined memtable size at which RocksDB flushes on its own. Default 64 MiB.
    pub memtable_bytes: usize,
}

impl RocksConfig {
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), cache_bytes: 16 << 20, memtable_bytes: 64 << 20 }
    }
}

/// A RocksDB database.
pub struct Rocks {
    config: RocksConfig,
    /// `None` only during a restore.
    db: RwLock<Option<Arc<OpenDb>>>,
    trims: Mutex<Trims>,
    /// Set once any operation has detected corruption.
    corrupted: watch::Sender<bool>,
}

struct OpenDb(DB);

impl Rocks {
    /// Opens the store, or creates an empty one.
    ///
    /// # Errors
    /// The directory cannot be used, is in use, or holds a corrupt store.
    pub fn open(config: &RocksConfig) -> Result<Self, Error> {
        Ok(Self::new(config.clone(), OpenDb::new(config)?))
    }

    fn new(config: RocksConfig, open: OpenDb) -> Self {
        let db = RwLock::new(Some(Arc::new(open)));
        Self { config, db, trims: Mutex::default(), corrupted: watch::Sender::new(false) }
    }

    /// Opens a store read-only. Nothing is written to its directory.
    ///
    /// # Errors
    /// There is no store, or it is corrupt.
    pub fn open_read_only(config: &RocksConfig) -> Result<Self, Error> {
        let mut options = options(config.memtable_bytes);
        options.create_if_missing(false);
        options.create_missing_column_families(false);
        // Keep RocksDB's info log out of the store's directory.
        options.set_db_log_dir(std::env::temp_dir());
        manifest::check(&config.path)?;
        let opened =
            DB::open_cf_descriptors_read_only(&options, &config.path, families(config), false);
        let open = OpenDb(opened.map_err(|source| Error::Store { action: "open", source })?);
        Ok(Self::new(config.clone(), open))
    }

    /// Reads every block of the checkpoint in a directory, with RocksDB's checksums. Blocks.
    pub fn verify(dir: &Path) -> Result<(), Error> {
        let copy = Self::open_read_only(&RocksConfig::new(dir))?;
        Family::ALL.into_iter().try_for_each(|family| copy.reread(family, &[], u64::MAX).map(drop))
    }

    /// Becomes true when any operation detects corruption, however its caller handles the error.
    pub fn corruption_detected(&self) -> watch::Receiver<bool> {
        self.corrupted.subscribe()
    }

    fn with<T>(&self, work: impl FnOnce(&Arc<OpenDb>) -> Result<T, Error>) -> Result<T, Error> {
        let db = self.db.read();
        let done = work(db.as_ref().expect("nobody uses a store that is being replaced"));
        if let Err(error) = &done
            && error.is_corruption()
            && !self.corrupted.send_replace(true)
        {
            tracing::error!(error = %ErrorChain(&error), "the state is corrupt");
        }
        done
    }
}

impl OpenDb {
    fn new(config: &RocksConfig) -> Result<Self, Error> {
        std::fs::create_dir_all(&config.path).map_err(io("create directory", &config.path))?;
        manifest::check(&config.path)?;
        DB::open_cf_descriptors(&options(config.memtable_bytes), &config.path, families(config))
            .map(Self)
            .map_err(|source| Error::Store { action: "open", source })
    }

    fn family(&self, family: Family) -> &ColumnFamily {
        self.0.cf_handle(family.name()).expect("every family is opened")
    }

    /// Whether every flush requested so far has completed.
    fn is_flushed(&self) -> Result<bool, Error> {
        for family in Family::ALL {
            let waiting = self
                .0
                .property_int_value_cf(self.family(family), "rocksdb.num-immutable-mem-table")
                .map_err(|source| Error::Store { action: "ask", source })?;
            if waiting != Some(0) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Bytes in memtables: unflushed, or flushed very recently.
    fn memtable_usage(&self) -> u64 {
        let size = |family: Family| {
            let name = "rocksdb.cur-size-all-mem-tables";
            self.0.property_int_value_cf(self.family(family), name).ok().flatten()
        };
        Family::ALL.into_iter().filter_map(size).sum()
    }

    /// Whether `path` has enough free space to flush the memtables.
    fn has_room(&self, path: &Path) -> bool {
        // If the free space is unknown, assume that there is enough.
        rustix::fs::statvfs(path).map_or(true, |found| {
            found.f_bavail.saturating_mul(found.f_frsize)
                >= self.memtable_usage() + FLUSH_OVERHEAD_BYTES
        })
    }
}

impl Kv for Rocks {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.with(|open| open.get(family, key))
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        below: &[u8],
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), Error> {
        self.with(|open| open.scan(family, from, below, visit))
    }

    #[expect(clippy::disallowed_methods, reason = "the store tells nobody that it goes on")]
    fn write(&self, batch: &Batch) -> Result<(), Error> {
        self.with(|open| {
            let until = Instant::now() + RECOVERY_TIMEOUT;
            loop {
                let done = open.write(batch);
                let is_full = done.as_ref().is_err_and(Error::is_full);
                if !is_full || !open.has_room(&self.config.path) || until <= Instant::now() {
                    return done;
                }
                std::thread::sleep(RECOVERY_POLL_INTERVAL);
            }
        })
    }

    fn flush(&self, when: Durable) -> Result<(), Error> {
        let mut trims = self.trims.lock();
        self.with(|open| {
            trims.start(open)?;
            open.flush(when)?;
            trims.cover();
            if when == Durable::Now { trims.wait() } else { Ok(()) }
        })
    }

    fn has_room(&self) -> bool {
        self.with(|open| Ok(open.has_room(&self.config.path))).unwrap_or(false)
    }

    fn trim(&self, family: Family, key: &[u8]) -> Result<(), Error> {
        self.trims.lock().request(family, key);
        Ok(())
    }

    fn checkpoint(
        &self,
        into: &Path,
        visit_checkpoint: &mut CheckpointVisitor<'_>,
    ) -> Result<(), Error> {
        if !self.has_room() {
            return Err(io("copy the store to", into)(ErrorKind::StorageFull.into()));
        }
        let store = |action| move |source| Error::Store { action, source };
        self.with(|open| {
            // Flushes the memtables and hard-links the files.
            let copy = Checkpoint::new(&open.0).map_err(store("copy"))?;
            copy.create_checkpoint(into).map_err(store("copy"))
        })?;
        {
            let config = RocksConfig { path: into.to_owned(), ..self.config.clone() };
            let options = options(config.memtable_bytes);
            let families = families(&config);
            let opened = DB::open_cf_descriptors_read_only(&options, into, families, false);
            let open = OpenDb(opened.map_err(store("open the copy of"))?);
            visit_checkpoint(&Self::new(config, open))?;
        }
        // Remove the log and lock files that opening the checkpoint created.
        for path in plain_files(into)? {
            if name(&path).starts_with("LOG") || name(&path) == "LOCK" {
                std::fs::remove_file(&path).map_err(io("remove", &path))?;
            }
        }
        sync(into)
    }

    fn reread(
        &self,
        family: Family,
        from: &[u8],
        bytes: u64,
    ) -> Result<(u64, Option<Vec<u8>>), Error> {
        self.with(|open| open.reread(family, from, bytes))
    }

    /// A corrupt table file that the checkpoint shares with this store is corrupt here too.
    fn verify_checkpoint(&self, dir: &Path) -> Result<(), Error> {
        let Err(error) = Self::verify(dir) else { return Ok(()) };
        let Error::Store { source, .. } = &error else { return Err(error) };
        let inode =
            |path: &Path| path.metadata().ok().map(|metadata| (metadata.dev(), metadata.ino()));
        let is_shared = plain_files(dir)?.iter().any(|file| {
            source.as_ref().contains(&*name(file))
                && inode(file) == inode(&self.config.path.join(&*name(file)))
        });
        if is_shared { self.with(|_| Err(error)) } else { Err(error) }
    }

    fn restore(&self, from: &Path) -> Result<(), Error> {
        // Close the database first: the directory can be open only once. Closing cancels compactions.
        let mut trims = self.trims.lock();
        let mut db = self.db.write();
        *trims = Trims::default();
        *db = None;

        let path = &self.config.path;
        std::fs::create_dir_all(path).map_err(io("create directory", path))?;
        empty(path).map_err(io("empty", path))?;
        for file in plain_files(from)? {
            let to = path.join(&*name(&file));
            // SST files are immutable and can be linked. The others get modified, so copy them to
            // keep the checkpoint intact.
            let is_table = file.extension().is_some_and(|extension| extension == "sst");
            if !is_table || !linked(&file, &to)? {
                std::fs::copy(&file, &to).map_err(io("copy", &to))?;
                sync(&to)?;
            }
        }
        sync(path)?;
        if let Some(parent) = path.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            sync(parent)?;
        }
        *db = Some(Arc::new(OpenDb::new(&self.config)?));
        Ok(())
    }
}

fn io<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(std::io::Error) -> Error + use<'a> {
    move |source| Error::Io { action, path: path.to_owned(), source }
}

/// Hard-links a file. Returns false across file systems, since the state may be on its own.
fn linked(from: &Path, to: &Path) -> Result<bool, Error> {
    match std::fs::hard_link(from, to) {
        Err(error) if error.kind() == ErrorKind::CrossesDevices => Ok(false),
        linked => linked.map(|()| true).map_err(io("link", to)),
    }
}

fn name(path: &Path) -> std::borrow::Cow<'_, str> {
    path.file_name().unwrap_or_default().to_string_lossy()
}

fn plain_files(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let entries = std::fs::read_dir(dir).map_err(io("list", dir))?;
    let paths = entries.map(|entry| Ok(entry.map_err(io("list", dir))?.path()));
    paths.filter(|path| !path.as_ref().is_ok_and(|path| path.is_dir())).collect()
}

/// Fsyncs a file or a directory.
fn sync(path: &Path) -> Result<(), Error> {
    let opened = std::fs::File::open(path).map_err(io("open", path))?;
    opened.sync_all().map_err(io("sync", path))
}

impl OpenDb {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        self.0
            .get_cf(self.family(family), key)
            .map_err(|source| Error::Store { action: "read", source })
    }

    fn scan(
        &self,
        family: Family,
        from: &[u8],
        below: &[u8],
        visit: &mut ScanVisitor<'_>,
    ) -> Result<(), Error> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(below);
        let mut records = self.0.raw_iterator_cf_opt(self.family(family), options);
        records.seek(from);
        while let Some((key, value)) = records.item() {
            if visit(key, value)?.is_break() {
                return Ok(());
            }
            records.next();
        }
        records.status().map_err(|source| Error::Store { action: "scan", source })
    }

    /// Bypasses the block cache, whose blocks were intact when they were read.
    fn reread(
        &self,
        family: Family,
        from: &[u8],
        bytes: u64,
    ) -> Result<(u64, Option<Vec<u8>>), Error> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        options.set_verify_checksums(true);
        #[expect(deprecated, reason = "otherwise blocks of deleted ranges are skipped")]
        options.set_ignore_range_deletions(true);
        options.set_readahead_size(256 << 10);
        let mut records = self.0.raw_iterator_cf_opt(self.family(family), options);
        records.seek(from);
        let mut read = 0;
        while let Some((key, value)) = records.item() {
            if read >= bytes {
                return Ok((read, Some(key.to_vec())));
            }
            read += (key.len() + value.len()) as u64;
            records.next();
        }
        records.status().map_err(|source| Error::Store { action: "read again", source })?;
        Ok((read, None))
    }

    fn write(&self, batch: &Batch) -> Result<(), Error> {
        let families = Family::ALL.map(|family| self.family(family));
        let mut changes = WriteBatch::with_capacity_bytes(batch.size() + batch.changes.len() * 8);
        for (family, edit) in batch.changes() {
            let family = families[family.index()];
            match edit {
                Edit::Put { key, value } => changes.put_cf(family, key, value),
                Edit::Delete { key } => changes.delete_cf(family, key),
                Edit::DeleteRange { from, below } => changes.delete_range_cf(family, from, below),
            }
        }
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.0
            .write_opt(changes, &options)
            .map_err(|source| Error::Store { action: "write", source })
    }

    fn flush(&self, when: Durable) -> Result<(), Error> {
        let mut options = FlushOptions::default();
        options.set_wait(when == Durable::Now);
        let families = Family::ALL.map(|family| self.family(family));
        self.0
            .flush_cfs_opt(&families, &options)
            .map_err(|source| Error::Store { action: "flush", source })
    }
}

impl std::fmt::Debug for Rocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rocks").field("path", &self.config.path).finish_non_exhaustive()
    }
}
