//! One backup: its restore points and its objects.

use std::{fmt, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use futures::TryStreamExt;
use proto::{Timestamp, clock::wall_now};
use tokio::time::{Instant, sleep};

use crate::{
    error::Error,
    format::{End, Generation, HEAD, HEAD_KIND, Head, LOG, MANIFEST_KIND, MANIFESTS, Manifest},
    store::{Store, checksum},
    time::format_time,
};

/// Objects downloaded at once.
pub(super) const PARALLEL_READS: usize = 4;
/// How long a download waits out a failing store.
const READ_RETRY_PERIOD: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The highest `backup.interval`.
const MAX_INTERVAL: Duration = Duration::from_mins(1);
/// How much longer than its interval a leader may take to rewrite the head.
const UPLOAD_ALLOWANCE: Duration = Duration::from_secs(3);

/// The continuous backup of one broker group, from its bootstrap or restore on.
#[derive(Debug)]
pub struct Backup {
    pub(crate) id: String,
    /// The directory of all backups of this broker name.
    pub(super) parent: Store,
    pub(crate) store: Store,
    pub(crate) head: Head,
    /// Why `head` had to be rebuilt from the manifests.
    pub(crate) head_damage: Option<String>,
    /// The store refuses its head. Then `head` has only the time of the last write, as both its
    /// start and its end.
    pub(crate) is_unreadable: bool,
}

impl Backup {
    /// `None` for the empty directories that some stores keep after a deletion.
    pub(super) async fn open(parent: &Store, id: String) -> Result<Option<Backup>, Error> {
        let mut backup = Backup {
            parent: parent.clone(),
            store: parent.child(&id),
            id,
            head: Head::default(),
            head_damage: None,
            is_unreadable: false,
        };
        let store = &backup.store;
        let error = match store.get_message(HEAD, HEAD_KIND).await {
            Ok(head) => return Ok(Some(Backup { head, ..backup })),
            Err(error) => error,
        };
        if let Error::Store { .. } = error
            && let Some(Timestamp(written)) = store.modified(HEAD).await?
        {
            backup.head.started = written;
            backup.head.end.time = written;
            backup.is_unreadable = true;
        } else if error.is_damage() {
            backup.head = rebuild_head(store).await?;
            if backup.generations() == 0 && store.list(LOG).try_next().await?.is_none() {
                return Ok(None);
            }
        } else if error.is_outage() && store.list("").try_next().await?.is_none() {
            return Ok(None);
        } else {
            return Err(error);
        }
        backup.head_damage = Some(error.to_string());
        Ok(Some(backup))
    }

    /// The name of its directory in the store.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Why the end of the backup is unknown, if it is.
    pub fn damage(&self) -> Option<&str> {
        self.head_damage.as_deref()
    }

    /// The number of snapshots.
    pub fn generations(&self) -> usize {
        self.head.generations.len()
    }

    /// The ranges of time that it can be restored to, oldest first.
    pub fn restore_points(&self) -> Vec<RangeInclusive<Timestamp>> {
        let time = |first: &Generation| self.head.end_of(first).time;
        self.runs().map(|first| Timestamp(first.time)..=Timestamp(time(first))).collect()
    }

    /// The first generation of each contiguous run of the log.
    pub(super) fn runs(&self) -> impl Iterator<Item = &Generation> {
        self.head.generations.chunk_by(|a, b| a.gap == b.gap).map(|run| &run[0])
    }

    /// Whether a broker group still writes to it. Waits until its next upload is overdue.
    ///
    /// # Errors
    /// The store fails.
    pub async fn is_live(&self) -> Result<bool, Error> {
        let age = wall_now().since(Timestamp(self.head.end.time));
        if self.head_damage.is_some() {
            return Ok(self.is_unreadable && age < MAX_INTERVAL + UPLOAD_ALLOWANCE);
        }
        let wait =
            (Duration::from_millis(self.head.interval) + UPLOAD_ALLOWANCE).saturating_sub(age);
        // A leader that is catching up reports an old time, but rewrites the head without a pause.
        let deadline = Instant::now() + wait.max(UPLOAD_ALLOWANCE);
        while Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
            if self.store.get_message::<Head>(HEAD, HEAD_KIND).await? != self.head {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The ids of the backups whose objects it needs, until its own copy of them is complete.
    pub fn needs(&self) -> impl Iterator<Item = &str> {
        self.head.bases.iter().map(|base| base.id.as_str())
    }

    /// Fails with the store's error if it refuses the head.
    pub(crate) fn require_readable(&self) -> Result<(), Error> {
        match self.head_damage.as_ref().filter(|_| self.is_unreadable) {
            Some(error) => Err(Error::Refused(error.clone())),
            None => Ok(()),
        }
    }

    /// The directory of its manifests and state files.
    pub(super) fn snapshots(&self) -> Store {
        self.parent.child(self.needs().next().unwrap_or(&self.id))
    }
}

/// Reads an object without verifying it.
pub(super) async fn read_object(store: &Store, name: &str) -> Result<Bytes, Error> {
    let deadline = Instant::now() + READ_RETRY_PERIOD;
    loop {
        match store.get(name).await {
            Err(error) if error.is_outage() && Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// Reads and verifies a log chunk or a state part of `len` bytes.
pub(super) async fn read_data(store: &Store, name: &str, len: u64) -> Result<Bytes, Error> {
    let object = read_object(store, name).await?;
    checksum::verified(&object, len).map_err(|problem| store.corrupt(name, problem))
}

/// The id and the restore points.
impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges = self.restore_points().into_iter();
        let ranges: Vec<String> = ranges
            .map(|range| {
                format!("{} to {}", format_time(*range.start()), format_time(*range.end()))
            })
            .collect();
        if ranges.is_empty() {
            let reason = if self.is_unreadable { "unreadable" } else { "no restore point" };
            return write!(f, "{} ({reason})", self.id);
        }
        write!(f, "{} ({})", self.id, ranges.join(", "))
    }
}

/// Reads a manifest. Its file names cannot escape a directory.
pub(crate) async fn read_manifest(store: &Store, name: &str) -> Result<Manifest, Error> {
    let manifest: Manifest = store.get_message(name, MANIFEST_KIND).await?;
    let is_valid = manifest.generation.manifest_name() == name
        && manifest.snapshot.segment_size > 0
        && manifest.snapshot.state.iter().all(|file| !file.name.contains('/'));
    is_valid.then_some(manifest).ok_or_else(|| store.corrupt(name, "its contents are invalid"))
}

/// A head that lists the intact manifests, and ends with the newest.
async fn rebuild_head(store: &Store) -> Result<Head, Error> {
    let mut names: Vec<_> = store.list(MANIFESTS).try_collect().await?;
    names.sort();
    let mut head = Head::default();
    for (name, _) in names {
        match read_manifest(store, &name).await {
            Ok(Manifest { generation, .. }) => {
                head.end = End { entry: generation.entry, time: generation.time };
                head.generations.push(generation);
                head.started = head.generations[0].time;
            }
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(head)
}
