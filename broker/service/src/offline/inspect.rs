//! `broker inspect DIR`: prints and verifies a data directory offline, with the same code that a
//! broker reads it with.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result, bail};
use raft::{LogIndex, inspect::Part};
use serde_json::{Value, json};

use crate::machine::Frontier;
use crate::settings::subcommands::Inspect;
use crate::store::data_dir::{LOCK_FILE, RAFT_DIR, STATE_DIR};
use crate::store::{self, Family, Kv, Rocks, RocksConfig};

/// Exit code when corruption was found.
const EXIT_CORRUPT: u8 = 3;
/// Bytes of the state read per step.
const CHUNK_BYTES: u64 = 4 << 20;

impl Inspect {
    /// Prints to standard output.
    ///
    /// # Errors
    /// The directory is not a broker's, is in use, or cannot be read.
    pub fn run(&self) -> Result<ExitCode> {
        let raft_dir = self.dir.join(RAFT_DIR);
        if !raft_dir.is_dir() {
            bail!("{} is not the data directory of a broker", self.dir.display());
        }
        let _lock = self.lock()?;
        let mut parts = raft::inspect::inspect(&raft_dir, self.check)?;
        parts.extend(self.state());
        let entries = match self.from {
            Some(from) => raft::inspect::list(&raft_dir, LogIndex(from), self.limit)?,
            None => Vec::new(),
        };
        let text = if self.json {
            format!("{:#}\n", as_json(&parts, &entries))
        } else {
            as_text(&parts, &entries)
        };
        std::io::Write::write_all(&mut std::io::stdout(), text.as_bytes())?;
        let damaged = parts.iter().any(|part| part.problem.is_some());
        Ok(if damaged { ExitCode::from(EXIT_CORRUPT) } else { ExitCode::SUCCESS })
    }

    /// Prevents a broker from starting during the inspection.
    fn lock(&self) -> Result<Option<File>> {
        let path = self.dir.join(LOCK_FILE);
        let lock = match OpenOptions::new().write(true).open(&path) {
            Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => File::open(&path),
            opened => opened,
        };
        let lock = match lock {
            Ok(lock) => lock,
            Err(_) if self.force_read_only => return Ok(None),
            Err(error) => return Err(error).with_context(|| format!("open {}", path.display())),
        };
        match lock.try_lock() {
            Ok(()) => Ok(Some(lock)),
            Err(_) if self.force_read_only => Ok(None),
            Err(_) => bail!(
                "{} is in use by a broker; stop it, or use --force-read-only",
                self.dir.display()
            ),
        }
    }

    fn state(&self) -> Vec<Part> {
        let path = self.dir.join(STATE_DIR);
        let part = Part::new("state");
        if !path.is_dir() {
            return vec![part.with_problem("it is missing")];
        }
        match self.open_state(&path) {
            Ok(parts) => parts,
            Err(error) => vec![part.with_problem(format!("{:#}", anyhow::Error::new(error)))],
        }
    }

    fn open_state(&self, path: &Path) -> Result<Vec<Part>, store::Error> {
        let store = Rocks::open_read_only(&RocksConfig::new(path))?;
        let frontier = Frontier::load(&store)?;
        let applied = frontier.applied.map_or_else(|| "-".to_owned(), |id| id.to_string());
        let mut parts = vec![Part::new("state").fact("applied", applied)];
        for family in Family::ALL {
            let mut part = Part::new(format!("state, {}", family.name()));
            match counts(&store, family) {
                Ok(counts) => {
                    for (kind, (records, bytes)) in counts {
                        part = part.fact(kind, format!("{records} records, {bytes} bytes"));
                    }
                }
                Err(error) => part = part.with_problem(format!("{:#}", anyhow::Error::new(error))),
            }
            if self.check
                && let Err(error) = reread(&store, family)
            {
                part = part.with_problem(format!("{:#}", anyhow::Error::new(error)));
            }
            parts.push(part);
        }
        Ok(parts)
    }
}

/// Records and bytes by kind.
fn counts(
    store: &Rocks,
    family: Family,
) -> Result<BTreeMap<&'static str, (u64, u64)>, store::Error> {
    let mut counts: BTreeMap<&'static str, (u64, u64)> = BTreeMap::new();
    store.scan(family, &[], &[0xff; 32], &mut |key, value| {
        let (records, bytes) = counts.entry(store::prefix::kind(family, key)).or_default();
        *records += 1;
        *bytes += (key.len() + value.len()) as u64;
        Ok(std::ops::ControlFlow::Continue(()))
    })?;
    Ok(counts)
}

fn reread(store: &Rocks, family: Family) -> Result<(), store::Error> {
    let mut from = Some(Vec::new());
    while let Some(at) = from {
        (_, from) = store.reread(family, &at, CHUNK_BYTES)?;
    }
    Ok(())
}

type Entries = [commitlog::inspect::EntryInfo];

fn as_text(parts: &[Part], entries: &Entries) -> String {
    let mut text = String::new();
    for part in parts {
        let facts: Vec<String> =
            part.facts.iter().map(|(name, value)| format!("{name} {value}")).collect();
        let end = match &part.problem {
            Some(problem) => format!("  DAMAGED: {problem}"),
            None => String::new(),
        };
        writeln!(text, "{:<36} {}{end}", part.name, facts.join(", ")).expect("a String takes it");
    }
    for entry in entries {
        let sound = if entry.sound { "" } else { "  DAMAGED" };
        writeln!(
            text,
            "{:<12} {:?} at {}, {} bytes, stamp {}{sound}",
            entry.log_id, entry.kind, entry.offset, entry.body_len, entry.stamp
        )
        .expect("a String takes it");
    }
    text
}

fn as_json(parts: &[Part], entries: &Entries) -> Value {
    let part = |part: &Part| {
        let facts: serde_json::Map<String, Value> =
            part.facts.iter().map(|(name, value)| ((*name).to_owned(), json!(value))).collect();
        json!({ "name": part.name, "facts": facts, "problem": part.problem })
    };
    let entry = |entry: &commitlog::inspect::EntryInfo| {
        json!({
            "term": entry.log_id.term.0,
            "index": entry.log_id.index.0,
            "kind": format!("{:?}", entry.kind),
            "offset": entry.offset.0,
            "bytes": entry.body_len,
            "stamp": entry.stamp,
            "sound": entry.sound,
        })
    };
    json!({
        "sound": parts.iter().all(|part| part.problem.is_none()),
        "parts": parts.iter().map(part).collect::<Vec<_>>(),
        "entries": entries.iter().map(entry).collect::<Vec<_>>(),
    })
}
