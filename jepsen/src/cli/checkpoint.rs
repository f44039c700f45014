//! The saved progress of a soak test, from which an interrupted one resumes.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::campaign::RunResult;

/// A file in the store with one line per finished run.
pub(super) struct Checkpoint {
    store: PathBuf,
    file: File,
}

impl Checkpoint {
    /// Starts a new soak test. Refuses to overwrite an interrupted one.
    pub(super) fn create(store: &Path) -> Result<Self> {
        fs::create_dir_all(store).with_context(|| store.display().to_string())?;
        let path = path(store);
        if fs::metadata(&path).is_ok_and(|file| 0 < file.len()) {
            bail!(
                "this store has an interrupted soak: continue it with --resume, or remove {}",
                path.display()
            );
        }
        let file = File::create(&path).with_context(|| path.display().to_string())?;
        Ok(Self { store: store.to_owned(), file })
    }

    /// Reopens an interrupted soak test, and returns its finished runs.
    pub(super) fn resume(store: &Path) -> Result<(Self, Vec<RunResult>)> {
        let path = path(store);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bail!("no soak to resume: {} is missing", path.display())
            }
            text => text.with_context(|| path.display().to_string())?,
        };
        // A killed process may have left a partial line. That run is discarded.
        let complete_len = text.rfind('\n').map_or(0, |end| end + 1);
        let mut done = Vec::new();
        for line in text[..complete_len].lines() {
            let run: RunResult =
                serde_json::from_str(line).with_context(|| path.display().to_string())?;
            done.push(run.with_results(store));
        }
        let file = OpenOptions::new().append(true).open(&path)?;
        file.set_len(complete_len as u64)?;
        Ok((Self { store: store.to_owned(), file }, done))
    }

    pub(super) fn add(&mut self, run: &RunResult) -> Result<()> {
        let line = serde_json::to_string(run)? + "\n";
        self.file
            .write_all(line.as_bytes())
            .with_context(|| path(&self.store).display().to_string())
    }

    /// Removes the file, since a finished soak test cannot be resumed.
    pub(super) fn finish(self) -> Result<()> {
        let path = path(&self.store);
        fs::remove_file(&path).with_context(|| path.display().to_string())
    }
}

fn path(store: &Path) -> PathBuf {
    store.join("runs.jsonl")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn run(seed: u64) -> RunResult {
        let leg = json!({
            "workload": "log", "nemesis": "kill", "nodes": 3, "seconds": 115, "interval": 1.5,
            "rate": 3000, "lanes": 1, "crowds": null, "seed": seed,
        });
        let took = json!({ "secs": 120, "nanos": 0 });
        let run = json!({ "leg": leg, "code": 0, "took": took, "judged_ms": 900 });
        serde_json::from_value(run).expect("a run")
    }

    fn seeds(runs: &[RunResult]) -> Vec<u64> {
        runs.iter().map(|run| run.leg.seed).collect()
    }

    #[test]
    fn resume_discards_a_partial_last_line() {
        let store = tempfile::tempdir().expect("a directory");
        let mut checkpoint = Checkpoint::create(store.path()).expect("a new file");
        for seed in [1, 2] {
            checkpoint.add(&run(seed)).expect("a line");
        }
        checkpoint.file.write_all(b"{\"leg\":{").expect("half a line");
        let (mut checkpoint, done) = Checkpoint::resume(store.path()).expect("two runs");
        assert_eq!(seeds(&done), [1, 2]);
        checkpoint.add(&run(3)).expect("a line");
        let (_, done) = Checkpoint::resume(store.path()).expect("three runs");
        assert_eq!(seeds(&done), [1, 2, 3]);
        let error = Checkpoint::create(store.path()).err().expect("refused");
        assert!(error.to_string().contains("--resume"), "{error}");
        checkpoint.finish().expect("the file is removed");
        Checkpoint::create(store.path()).expect("a new soak");
    }

    #[test]
    fn resume_fails_without_an_interrupted_soak() {
        let store = tempfile::tempdir().expect("a directory");
        let error = Checkpoint::resume(store.path()).err().expect("an error");
        assert!(error.to_string().contains("no soak to resume"), "{error}");
    }
}
