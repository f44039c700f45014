//! libfaketime: its location, the files that set each node's clock offset, and its cleanup.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};
use parking_lot::Mutex;

use super::Indices;
use crate::db::Cluster;

/// The library's paths on Debian and Ubuntu.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/faketime/libfaketime.so.1",
];
/// The common part of these paths.
const NAME: &str = "libfaketime";
/// The directory of named shared memory, and the prefixes of the library's objects in it.
const SHARED: &str = "/dev/shm";
const PREFIXES: [&str; 2] = ["faketime_shm_", "sem.faketime_sem_"];

/// The library's path, if it is installed.
#[must_use]
pub fn library() -> Option<PathBuf> {
    LIBRARIES.iter().map(PathBuf::from).find(|path| path.exists())
}

/// Removes the library's shared memory objects, which killed processes leave behind. Running
/// processes have them open, and are unaffected.
pub fn tidy() -> Result<()> {
    let Ok(entries) = fs::read_dir(SHARED) else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        if PREFIXES.iter().any(|name| entry.file_name().to_string_lossy().starts_with(name)) {
            match fs::remove_file(entry.path()) {
                // Another run removed it first.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                done => done.with_context(|| entry.path().display().to_string())?,
            }
        }
    }
    Ok(())
}

/// One file per node, from which the library reads the clock offset.
#[derive(Debug)]
pub struct ClockFiles {
    files: Vec<PathBuf>,
    /// How often the clock of a process that had loaded the library was skewed.
    seen: AtomicU64,
    /// Nodes with a skewed clock that were not yet seen to load the library, as when just started.
    unseen: Mutex<Indices>,
}

impl ClockFiles {
    /// Creates the files with no offset.
    pub fn create(directory: &Path, nodes: u8) -> Result<Self> {
        let files = (1..=nodes).map(|id| directory.join(format!("clock-{id}"))).collect();
        let all = Self { files, seen: AtomicU64::new(0), unseen: Mutex::default() };
        (0..usize::from(nodes)).try_for_each(|index| all.set(index, "+0"))?;
        Ok(all)
    }

    /// The command prefix for each node's broker.
    pub fn environment(&self) -> Result<Vec<Vec<String>>> {
        let library = library().context("libfaketime is missing (package faketime)")?;
        let environment = self.files.iter().map(|file| {
            let variables = [
                format!("LD_PRELOAD={}", library.display()),
                format!("FAKETIME_TIMESTAMP_FILE={}", file.display()),
                "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
                "FAKETIME_NO_CACHE=1".into(),
            ];
            ["env".to_owned()].into_iter().chain(variables).collect()
        });
        Ok(environment.collect())
    }

    /// How many clocks of running processes were skewed.
    #[must_use]
    pub fn seen(&self) -> u64 {
        self.seen.load(Ordering::Relaxed)
    }

    /// Notes that these nodes' clocks are skewed, and counts those that have loaded the library.
    /// The dynamic loader ignores a library that it cannot find.
    pub(super) fn begin(&self, cluster: &Cluster, indices: &Indices) {
        self.unseen.lock().extend(indices);
        self.count(cluster, indices);
    }

    /// Counts the nodes that have loaded the library and were not counted yet.
    pub(super) fn count(&self, cluster: &Cluster, indices: &Indices) {
        let has_library = |index: usize| {
            let maps = cluster.nodes[index].pid().map(|pid| format!("/proc/{pid}/maps"));
            maps.and_then(|maps| fs::read_to_string(maps).ok()).is_some_and(|m| m.contains(NAME))
        };
        let mut unseen = self.unseen.lock();
        for index in indices {
            if unseen.contains(index) && has_library(*index) {
                unseen.remove(index);
                self.seen.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Replaces a node's clock offset atomically.
    pub(super) fn set(&self, index: usize, offset: &str) -> Result<()> {
        let file = &self.files[index];
        let next = self.files[index].with_extension("next");
        // The library keeps its rate until it is given another.
        let speed = if offset.contains('x') { "" } else { " x1" };
        fs::write(&next, format!("{offset}{speed}\n"))?;
        fs::rename(&next, file).with_context(|| file.display().to_string())
    }
}
