//! Trims: the deletion of the files below a key.
//!
//! Deleting files is durable immediately, but the batches that made them obsolete are not. So a trim
//! waits until a flush requested after it has completed.
//!
//! Trims run on a thread of their own. They write the manifest, in turn with compactions, and also
//! delete any files that a compaction has left behind.

use std::sync::Arc;
use std::thread::{self, JoinHandle};

use super::{OpenDb, io};
use crate::store::kv::{Error, Family};

/// The trims that have not completed. Dropping them waits for the running ones, whose thread keeps
/// the database open.
#[derive(Debug, Default)]
pub(super) struct Trims {
    requested: Vec<(Family, Vec<u8>)>,
    /// Trims that the last requested flush covers.
    covered: Vec<(Family, Vec<u8>)>,
    running: Option<JoinHandle<Result<(), Error>>>,
}

impl Trims {
    pub(super) fn request(&mut self, family: Family, key: &[u8]) {
        supersede(&mut self.requested, family, key.to_vec());
    }

    /// Notes that a flush was requested after all trims so far.
    pub(super) fn cover(&mut self) {
        for (family, key) in self.requested.drain(..) {
            supersede(&mut self.covered, family, key);
        }
    }

    /// Starts the covered trims, if their flush and the earlier trims have completed. Never waits.
    /// Fails if the earlier trims have failed.
    pub(super) fn start(&mut self, open: &Arc<OpenDb>) -> Result<(), Error> {
        if self.running.as_ref().is_some_and(|running| !running.is_finished()) {
            return Ok(());
        }
        self.wait()?;
        if self.covered.is_empty() || !open.is_flushed()? {
            return Ok(());
        }

        let covered = std::mem::take(&mut self.covered);
        let db = Arc::clone(open);
        let trim = move || {
            covered.iter().try_for_each(|(family, key)| remove_files_below(&db, *family, key))
        };
        let spawned = thread::Builder::new().name("state-trim".to_owned()).spawn(trim);
        self.running = Some(spawned.map_err(io("start a thread to trim", open.0.path()))?);
        Ok(())
    }

    /// Waits for the running trims, and returns their result.
    pub(super) fn wait(&mut self) -> Result<(), Error> {
        self.running.take().map_or(Ok(()), |running| running.join().expect("a trim does not panic"))
    }
}

impl Drop for Trims {
    fn drop(&mut self) {
        // A trim is optional, and nobody uses this database any more.
        let _ = self.wait();
    }
}

/// Keys of trimmed families ascend, so a family's newest trim supersedes the earlier ones.
fn supersede(trims: &mut Vec<(Family, Vec<u8>)>, family: Family, key: Vec<u8>) {
    trims.retain(|(other, _)| *other != family);
    trims.push((family, key));
}

fn remove_files_below(open: &OpenDb, family: Family, key: &[u8]) -> Result<(), Error> {
    // RocksDB includes the end of the range.
    let Some(last) = previous_key(key) else { return Ok(()) };
    open.0
        .delete_file_in_range_cf(open.family(family), &[][..], &last)
        .map_err(|source| Error::Store { action: "trim", source })
}

/// The highest key of the same length below this one.
fn previous_key(key: &[u8]) -> Option<Vec<u8>> {
    let place = key.iter().rposition(|byte| *byte > 0)?;
    let mut previous = key.to_vec();
    previous[place] -= 1;
    previous[place + 1..].fill(u8::MAX);
    Some(previous)
}
