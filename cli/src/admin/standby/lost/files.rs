//! The directory of an export. Files are written beside it, and then moved into place.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::{self, File, Permissions};
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use md5::{Digest, Md5};
use proto::Topic;
use proto::standby_rpc::ReadLostMessagesResponse;
use serde::Deserialize;
use tempfile::TempDir;

use crate::admin::messages::files::export::lines;
use crate::failure::Failure;

/// This file lists what an export lacks. Only a directory that has it can be exported into again.
const INCOMPLETE: &str = "INCOMPLETE";

pub(super) struct Files {
    dir: PathBuf,
    staging: TempDir,
    names: BTreeSet<String>,
    is_repeated: bool,
}

/// Sorts the messages of a queue into its order.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Order {
    stored_ms: u64,
    offset: u64,
}

/// The place of a line in a file.
struct Line<'a> {
    order: Order,
    hash: [u8; 16],
    file: &'a File,
    start: u64,
    len: usize,
}

/// No topic's name has a dot.
pub(super) fn topic_of(file_name: &str) -> &str {
    file_name.split('.').next().unwrap_or_default()
}

fn parent_of(dir: &Path) -> &Path {
    dir.parent().filter(|parent| *parent != Path::new("")).unwrap_or(Path::new("."))
}

impl Files {
    pub(super) fn new(dir: &Path) -> Result<Files> {
        let is_repeated = dir.join(INCOMPLETE).exists();
        if dir.exists() && !is_repeated {
            bail!(Failure::Rejected(format!("{} exists; name a new directory", dir.display())));
        }

        let parent = if is_repeated { dir } else { parent_of(dir) };
        let mut builder = tempfile::Builder::new();
        let staging = builder
            .prefix(".export-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent);
        let staging =
            staging.with_context(|| format!("create a directory in {}", parent.display()))?;

        let mut names = BTreeSet::new();
        if is_repeated {
            for entry in fs::read_dir(dir)? {
                let name = entry?.file_name().into_string().ok();
                names.extend(name.filter(|name| name.ends_with(".jsonl")));
            }
        }
        Ok(Files { dir: dir.to_owned(), staging, names, is_repeated })
    }

    pub(super) fn write(&mut self, page: ReadLostMessagesResponse) -> Result<()> {
        let topic: Topic = page.topic.parse()?;
        let kind = if page.unresolved_transaction_ids.is_empty() { "" } else { ".unresolved" };
        let name = format!("{topic}{kind}.jsonl");

        let mut out = BufWriter::new(self.staged(&name)?);
        out.write_all(&lines(&topic, page.messages)?)?;

        self.names.insert(name);
        Ok(out.flush()?)
    }

    /// Makes the export durable, and returns the number of messages by file name.
    pub(super) fn finish(self, missing: &[String]) -> Result<BTreeMap<String, usize>> {
        let staging = self.staging.path();
        let target = if self.is_repeated { self.dir.as_path() } else { staging };

        let mut counts = BTreeMap::new();
        for name in &self.names {
            let count = self.merge(name, target).with_context(|| format!("write {name}"))?;
            counts.insert(name.clone(), count);
        }
        File::open(target)?.sync_all()?;

        let marker = target.join(INCOMPLETE);
        if !missing.is_empty() {
            fs::write(&marker, missing.join("\n") + "\n")?;
            File::open(&marker)?.sync_all()?;
        } else if self.is_repeated {
            fs::remove_file(&marker)?;
        }
        File::open(target)?.sync_all()?;

        if !self.is_repeated {
            fs::rename(staging, &self.dir)
                .with_context(|| format!("create {}", self.dir.display()))?;
            File::open(parent_of(&self.dir))?.sync_all()?;
        }
        Ok(counts)
    }

    fn staged(&self, name: &str) -> Result<File> {
        let path = self.staging.path().join(name);
        Ok(File::options().create(true).append(true).read(true).mode(0o600).open(path)?)
    }

    /// Writes the staged lines and those of the earlier export to a file in `target`. They are
    /// sorted, because several replicas may have supplied the messages of one queue.
    fn merge(&self, name: &str, target: &Path) -> Result<usize> {
        let staged = self.staged(name)?;
        let earlier_path = self.dir.join(name);
        let earlier = earlier_path.try_exists()?.then(|| File::open(&earlier_path)).transpose()?;

        let mut lines = lines_of(&staged)?;
        if let Some(earlier) = &earlier {
            let known: HashSet<[u8; 16]> = lines.iter().map(|line| line.hash).collect();
            lines.extend(lines_of(earlier)?.into_iter().filter(|line| !known.contains(&line.hash)));
        }
        lines.sort_by_key(|line| line.order);

        let sorted = self.staging.path().join("sorted");
        let mut options = File::options();
        let out = options.write(true).create(true).truncate(true).mode(0o600).open(&sorted)?;
        let mut out = BufWriter::new(out);
        let mut bytes = Vec::new();
        for line in &lines {
            bytes.resize(line.len, 0);
            line.file.read_exact_at(&mut bytes, line.start)?;
            out.write_all(&bytes)?;
            out.write_all(b"\n")?;
        }
        out.flush()?;
        out.get_ref().sync_all()?;

        fs::rename(sorted, target.join(name))?;
        Ok(lines.len())
    }
}

fn lines_of(file: &File) -> Result<Vec<Line<'_>>> {
    let mut lines = Vec::new();
    let mut start = 0;

    for bytes in BufReader::new(file).split(b'\n') {
        let bytes = bytes?;
        let order = serde_json::from_slice(&bytes)
            .with_context(|| format!("line {} is not from an export", lines.len() + 1))?;
        lines.push(Line { order, hash: Md5::digest(&bytes).into(), file, start, len: bytes.len() });
        start += bytes.len() as u64 + 1;
    }
    Ok(lines)
}
