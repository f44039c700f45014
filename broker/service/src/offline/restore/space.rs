//! Checks that a restore fits the disks of a data directory.

use std::{collections::BTreeMap, os::unix::fs::MetadataExt, path::Path};

use proto::backup_rpc::Manifest;

use crate::replica::{Disk, DiskSettings, space_at};
use crate::settings::Config;
use crate::store::data_dir::DataDir;

/// `state` and `log` are the bytes still to come. The error says which disk lacks how much.
pub(super) fn check(
    data_dir: &DataDir,
    snapshot: &Manifest,
    state: u64,
    log: u64,
) -> Result<(), String> {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let mut needs = BTreeMap::new();
    // The log preallocates a spare segment.
    let mut parts = vec![(data_dir.raft(), state), (data_dir.log(), log + snapshot.segment_size)];
    // On the same file system, the state's files are links to the snapshot's.
    if data_dir.state().exists() && device(&data_dir.state()) != device(&data_dir.raft()) {
        parts.push((data_dir.state(), snapshot.state.iter().map(|file| file.len).sum()));
    }
    for (path, bytes) in parts {
        needs.entry(device(&path)).or_insert((path, 0)).1 += bytes;
    }
    for (path, needed) in needs.into_values() {
        if let Some(space) = space_at(&path).filter(|space| space.free < needed) {
            let path = path.display();
            let needed = needed.div_ceil(1 << 20);
            let free = space.free >> 20;
            return Err(format!(
                "not enough free space: {path} needs {needed} MiB, and has {free} MiB"
            ));
        }
    }
    Ok(())
}

/// A warning if the restored broker group will evict messages when it starts.
pub(super) fn eviction_warning(data_dir: &DataDir, config: &Config) -> Option<String> {
    let settings = DiskSettings::of(config);
    let space =
        space_at(&data_dir.log()).filter(|space| Disk::new(settings).excess_of(*space) > 0)?;
    Some(format!(
        "the disk is {} % full, so consumed messages are evicted at the start, and sends may be \
         refused; enlarge it, or set log.disk_high=100",
        space.used_percent()
    ))
}
