//! The saved progress of a soak test, from which an interrupted one resumes.

use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use super::campaign::Done;

/// A file with a line for each run, below the store.
pub(super) struct Ledger {
    store: PathBuf,
    file: File,
}

impl Ledger {
    /// Begins anew: nothing has been done. Refuses to forget a soak that was ended on the way.
    pub(super) fn create(store: &Path) -> Result<Self> {
        fs::create_dir_all(store).with_context(|| store.display().to_string())?;
        let path = path(store);
        if fs::metadata(&path).is_ok_and(|file| 0 < file.len()) {
            bail!(
                "a soak was ended on the way here: go on with --resume, or remove {}",
                path.display()
            );
        }
        let file = File::create(&path).with_context(|| path.display().to_string())?;
        Ok(Self { store: store.to_owned(), file })
    }

    /// Goes on, with the runs that have been made.
    pub(super) fn resume(store: &Path) -> Result<(Self, Vec<Done>)> {
        let path = path(store);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bail!("there is no soak to go on with: {} is missing", path.display())
            }
            text => text.with_context(|| path.display().to_string())?,
        };
        // Whoever was killed may have left half a line: that run is not known, and is no part of it.
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        let mut done = Vec::new();
        for line in text[..whole].lines() {
            let run: Done =
                serde_json::from_str(line).with_context(|| path.display().to_string())?;
            done.push(run.judged_in(store));
        }
        let file = OpenOptions::new().append(true).open(&path)?;
        file.set_len(whole as u64)?;
        Ok((Self { store: store.to_owned(), file }, done))
    }

    /// One more run.
    pub(super) fn add(&mut self, run: &Done) -> Result<()> {
        let line = serde_json::to_string(run)? + "\n";
        self.file
            .write_all(line.as_bytes())
            .with_context(|| path(&self.store).display().to_string())
    }

    /// The soak has come to its end, and nothing is left to go on with.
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

    fn run(seed: u64) -> Done {
        let leg = json!({
            "workload": "log", "nemesis": "kill", "nodes": 3, "seconds": 115, "interval": 1.5,
            "rate": 3000, "lanes": 1, "crowds": null, "seed": seed,
        });
        let took = json!({ "secs": 120, "nanos": 0 });
        let run = json!({ "leg": leg, "code": 0, "took": took, "judged_ms": 900 });
        serde_json::from_value(run).expect("a run")
    }

    fn seeds(runs: &[Done]) -> Vec<u64> {
        runs.iter().map(|run| run.leg.seed).collect()
    }

    #[test]
    fn who_was_ended_in_the_middle_of_a_line_goes_on_behind_the_line_before() {
        let store = tempfile::tempdir().expect("a directory");
        let mut ledger = Ledger::create(store.path()).expect("a new file");
        for seed in [1, 2] {
            ledger.add(&run(seed)).expect("a line");
        }
        ledger.file.write_all(b"{\"leg\":{").expect("half a line");
        let (mut ledger, done) = Ledger::resume(store.path()).expect("two runs");
        assert_eq!(seeds(&done), [1, 2]);
        ledger.add(&run(3)).expect("a line");
        let (_, done) = Ledger::resume(store.path()).expect("three runs");
        assert_eq!(seeds(&done), [1, 2, 3]);
        let error = Ledger::create(store.path()).err().expect("refused");
        assert!(error.to_string().contains("--resume"), "{error}");
        ledger.finish().expect("the end");
        Ledger::create(store.path()).expect("a new soak");
    }

    #[test]
    fn without_a_soak_there_is_nothing_to_go_on_with() {
        let store = tempfile::tempdir().expect("a directory");
        let error = Ledger::resume(store.path()).err().expect("an error");
        assert!(error.to_string().contains("no soak to go on with"), "{error}");
    }
}
