//! libfaketime: its location, the files that set each node's clock offset, and its cleanup.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result};

use crate::db::Cluster;

/// Where Debian and Ubuntu have the library.
const LIBRARIES: [&str; 3] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketime.so.1",
    "/usr/lib/faketime/libfaketime.so.1",
];
/// What all of them have in their names.
const NAME: &str = "libfaketime";
/// Where shared memory has names, and those that the library gives.
const SHARED: &str = "/dev/shm";
const LEFT: [&str; 2] = ["faketime_shm_", "sem.faketime_sem_"];

/// The library, where it is there.
#[must_use]
pub fn library() -> Option<PathBuf> {
    LIBRARIES.iter().map(PathBuf::from).find(|path| path.exists())
}

/// Removes what the library shares between processes, which it leaves behind when they are killed.
/// Who uses it has it open.
pub fn tidy() -> Result<()> {
    let Ok(entries) = fs::read_dir(SHARED) else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        if LEFT.iter().any(|name| entry.file_name().to_string_lossy().starts_with(name)) {
            match fs::remove_file(entry.path()) {
                // Another run is as tidy.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                done => done.with_context(|| entry.path().display().to_string())?,
            }
        }
    }
    Ok(())
}

/// One file per node, which the library reads the clock's error from.
#[derive(Debug)]
pub struct ClockFiles {
    files: Vec<PathBuf>,
    /// How often a process that asks the library for the time was given another one.
    seen: AtomicU64,
    /// Whose clock is wrong, and whose process was not seen to know: it may just have been started.
    unseen: Mutex<BTreeSet<usize>>,
}

impl ClockFiles {
    /// Clocks that are right.
    pub fn create(directory: &Path, nodes: u8) -> Result<Self> {
        let files = (1..=nodes).map(|id| directory.join(format!("clock-{id}"))).collect();
        let all = Self { files, seen: AtomicU64::new(0), unseen: Mutex::default() };
        (0..usize::from(nodes)).try_for_each(|place| all.set(place, "+0"))?;
        Ok(all)
    }

    /// What has to be put before the program of each node.
    pub fn environment(&self) -> Result<Vec<Vec<String>>> {
        let library = library().context("libfaketime (package faketime)")?;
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

    /// How many clocks of running processes were moved.
    #[must_use]
    pub fn seen(&self) -> u64 {
        self.seen.load(Ordering::Relaxed)
    }

    /// Counts the nodes that the library is in: a loader that does not find it goes on without. Clocks
    /// of these go wrong.
    pub(super) fn begin(&self, cluster: &Cluster, places: &BTreeSet<usize>) {
        self.unseen.lock().expect("no holder panics").extend(places);
        self.count(cluster, places);
    }

    /// Counts those that were not counted at the beginning.
    pub(super) fn count(&self, cluster: &Cluster, places: &BTreeSet<usize>) {
        let has_it = |place: usize| {
            let maps = cluster.nodes[place].pid().map(|pid| format!("/proc/{pid}/maps"));
            maps.and_then(|maps| fs::read_to_string(maps).ok()).is_some_and(|m| m.contains(NAME))
        };
        let mut unseen = self.unseen.lock().expect("no holder panics");
        for place in places {
            if unseen.contains(place) && has_it(*place) {
                unseen.remove(place);
                self.seen.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// A reader sees the old error or the new one, nothing between.
    pub(super) fn set(&self, place: usize, error: &str) -> Result<()> {
        let (file, next) = (&self.files[place], self.files[place].with_extension("next"));
        // The library keeps to a speed until it is told another one.
        let speed = if error.contains('x') { "" } else { " x1" };
        fs::write(&next, format!("{error}{speed}\n"))?;
        fs::rename(&next, file).with_context(|| file.display().to_string())
    }
}
