//! Restores a backup as a replica of a new group. Works offline, on files only.
//!
//! ```text
//!   check every file of the backup ─▶ copy, check frames ─▶ log of the new group ─▶ the caller's
//!   commands, the new members ─▶ the state as a snapshot ─▶ identity
//! ```
//! The identity is written last, and startup refuses a directory without one, so a partial restore
//! is never mistaken for a complete one.
//!
//! Replicas restored from the same backup with the same peer list are identical and belong to the
//! same group, whose id is derived from both. Another backup or peer list gives another group, and
//! the two refuse each other. A restored node lacks the entries that its group has committed since.
//! So it does not vote until a leader has caught it up, all members prove to be newly restored, or
//! there has been no leader for a while. That makes it safe to restore a node of a group that has
//! long since moved on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use commitlog::position::{LogId, LogIndex, LogOffset, Term};
use commitlog::{
    CommitLog, Disk, Extent, FileDisk, Gap, GroupId, Identity as LogIdentity, Kind, Record,
    Replacement, adopt_segment, check_segment, incoming_name, segment_name,
};
use prost::Message as _;
use proto::backup as layout;
use proto::backup_rpc::{Manifest, Segment};
use proto::framed::InvalidFile;
use sha2::{Digest as _, Sha256};

use crate::bootstrap::identity::{LOG_DIR, RESTORE_DIR};
use crate::consensus::types::RaftVote;
use crate::log::vote;
use crate::membership::{self, Membership, Node};
use crate::network::convert::to_group_id;
use crate::proposal::batch;
use crate::replica::open::log_config;
use crate::snapshot::store::SnapshotStore;
use crate::{Applied, CheckpointError, Config, Error, NodeId, snapshot};

/// Bytes per read.
const CHUNK: usize = 1 << 20;

/// Why a restore failed. The data directory is unchanged, unless the error names it.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("{path} is not empty (it contains {found}): restore into an empty directory")]
    NotEmpty { path: PathBuf, found: String },
    #[error("{path} is not a usable backup: {source}")]
    Manifest { path: PathBuf, source: InvalidFile },
    #[error("{path} is corrupt: {problem}")]
    Damaged { path: PathBuf, problem: String },
    #[error(
        "{path} is a backup of broker {found}, which its topics name; restore it under that name, \
         not as {expected}"
    )]
    OtherBroker { path: PathBuf, found: String, expected: String },
    #[error("{action} {path}")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("write the log")]
    Log(#[from] commitlog::Error),
    #[error("write the state")]
    State(#[from] snapshot::Error),
    #[error(transparent)]
    Replica(#[from] Error),
}

/// The progress of a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreStep {
    /// Verifying the backup; progress in bytes.
    Checking { done: u64, total: u64 },
    /// Copying the backup; progress in bytes.
    Copying { done: u64, total: u64 },
}

/// A description of the restored replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreSummary {
    pub group: GroupId,
    /// The last entry of the backup.
    pub last: LogId,
    /// The segment size that the replica must be started with.
    pub segment_size: u64,
    /// When the backup was taken, ms since the Unix epoch.
    pub taken_at_ms: u64,
}

pub(super) fn open_log(
    config: &Config,
    group: GroupId,
    segment_size: u64,
) -> Result<CommitLog, RestoreError> {
    open_log_at(&config.data_dir.join(LOG_DIR), config, group, segment_size)
}

pub(super) fn open_log_at(
    path: &Path,
    config: &Config,
    group: GroupId,
    segment_size: u64,
) -> Result<CommitLog, RestoreError> {
    let settings = log_config(&Config { segment_size, ..config.clone() })?;
    let disk = FileDisk::new(path).map_err(failed("create", path))?;
    let identity =
        LogIdentity { node_id: config.node_id.0, group_id: Some(group), boot_id: config.boot_id };
    Ok(CommitLog::open(settings, disk, identity)?.0)
}

pub(super) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Io { action, path, source }
}

/// The backup being restored.
pub(super) struct Source {
    dir: PathBuf,
    manifest: Manifest,
    /// Identifies the restored data.
    fingerprint: [u8; 32],
    group: GroupId,
    /// The files may be linked and changed.
    is_staged: bool,
}

impl Source {
    pub(super) fn staged(dir: PathBuf, manifest: Manifest) -> Result<Source, RestoreError> {
        layout::check(&manifest)
            .map_err(|source| RestoreError::Manifest { path: dir.clone(), source })?;
        let group = to_group_id(&manifest.group_id).expect("it was checked");
        let end = manifest.segments.last().expect("it was checked").encode_to_vec();
        let fingerprint = Sha256::digest([&manifest.group_id[..], &end].concat()).into();
        Ok(Source { dir, manifest, fingerprint, group, is_staged: true })
    }

    pub(super) fn open(dir: &Path, broker_name: &str) -> Result<Source, RestoreError> {
        let path = dir.join(layout::MANIFEST);
        let bytes = fs::read(&path).map_err(failed("read", &path))?;
        let manifest = layout::decode_manifest(&bytes)
            .map_err(|source| RestoreError::Manifest { path, source })?;
        if manifest.broker_name != broker_name {
            let found = manifest.broker_name;
            let expected = broker_name.to_owned();
            return Err(RestoreError::OtherBroker { path: dir.to_owned(), found, expected });
        }
        let group = to_group_id(&manifest.group_id).expect("a manifest that was read has one");
        let fingerprint = Sha256::digest(&bytes).into();
        Ok(Source { dir: dir.to_owned(), manifest, fingerprint, group, is_staged: false })
    }

    /// Every file with its length and its checksum.
    fn files(&self) -> impl Iterator<Item = (PathBuf, u64, u32)> + '_ {
        let state = self.dir.join(layout::STATE);
        let log = self.dir.join(layout::LOG);
        let files = self.manifest.state.iter();
        let files =
            files.map(move |file| (state.join(layout::state_name(file)), file.len, file.crc));
        let segments = self.manifest.segments.iter();
        files.chain(segments.map(move |s| (log.join(layout::segment_name(s)), s.len, s.crc)))
    }

    pub(super) fn check(
        &self,
        on_progress: &mut dyn FnMut(RestoreStep),
    ) -> Result<(), RestoreError> {
        let total = self.files().map(|(_, len, _)| len).sum();
        let mut done = 0;
        for (path, len, crc) in self.files() {
            let mut hasher = crc32fast::Hasher::new();
            for_each_chunk(&path, len, &mut |part| {
                hasher.update(part);
                done += part.len() as u64;
                on_progress(RestoreStep::Checking { done, total });
                Ok(())
            })?;
            let found = hasher.finalize();
            if found != crc {
                let problem = format!("its checksum is {found:08x}, and was {crc:08x}");
                return Err(RestoreError::Damaged { path, problem });
            }
        }
        Ok(())
    }

    /// Writes the log and the snapshot of the replica that `config` describes.
    pub(super) fn restore(
        &self,
        config: &Config,
        commands: &[Vec<Bytes>],
        on_progress: &mut dyn FnMut(RestoreStep),
    ) -> Result<RestoreSummary, RestoreError> {
        let group = self.new_group(config, commands);
        Target { source: self, config, commands, group }.restore(on_progress)
    }

    /// The new group's id: the same for all replicas restored from this backup with these peers.
    fn new_group(&self, config: &Config, commands: &[Vec<Bytes>]) -> GroupId {
        let mut hasher = Sha256::new();
        hasher.update(b"raftmq restored group 1");
        hasher.update(self.fingerprint);
        for (node, addr) in &config.peers {
            hasher.update(node.0.to_le_bytes());
            hasher.update((addr.len() as u64).to_le_bytes());
            hasher.update(addr.as_bytes());
        }
        commands.iter().flatten().for_each(|part| hasher.update(part));
        let digest: [u8; 32] = hasher.finalize().into();
        GroupId(u128::from_le_bytes(digest[..16].try_into().expect("sixteen bytes")))
    }
}

/// Passes the first `len` bytes of a file to `visit`, in chunks.
fn for_each_chunk(
    path: &Path,
    len: u64,
    visit: &mut dyn FnMut(&[u8]) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let corrupt = |problem: String| RestoreError::Damaged { path: path.to_owned(), problem };
    let mut file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(corrupt("it is missing".to_owned()));
        }
        Err(source) => return Err(failed("open", path)(source)),
    };
    let mut buf = vec![0; CHUNK];
    let mut left = len;
    while left > 0 {
        let most = usize::try_from(left).unwrap_or(CHUNK).min(CHUNK);
        let read = file.read(&mut buf[..most]).map_err(failed("read", path))?;
        if read == 0 {
            return Err(corrupt(format!("it has {} bytes, and had {len}", len - left)));
        }
        visit(&buf[..read])?;
        left -= read as u64;
    }
    Ok(())
}

/// The replica being created.
struct Target<'a> {
    source: &'a Source,
    config: &'a Config,
    commands: &'a [Vec<Bytes>],
    group: GroupId,
}

impl Target<'_> {
    fn restore(
        &self,
        on_progress: &mut dyn FnMut(RestoreStep),
    ) -> Result<RestoreSummary, RestoreError> {
        let manifest = &self.source.manifest;
        let total = self.source.files().map(|(_, len, _)| len).sum();
        let mut copier = Copier { done: 0, total, links: self.source.is_staged, on_progress };
        let log = open_log(self.config, self.group, manifest.segment_size)?;
        self.restore_log(&log, &mut copier)?;
        self.restore_state(&mut copier)?;
        self.add_members(&log)?;
        // A salvaged log has placeholders, which must not be replayed or replicated.
        wait(|done| log.purge_to(self.state_at(), done))?;
        log.close()?;
        Ok(RestoreSummary {
            group: self.group,
            last: self.log_last(),
            segment_size: manifest.segment_size,
            taken_at_ms: manifest.taken_at_ms,
        })
    }

    /// The state is as of this entry.
    fn state_at(&self) -> LogId {
        let manifest = &self.source.manifest;
        LogId { term: Term(manifest.term), index: LogIndex(manifest.index) }
    }

    /// The last entry of the log. All entries count as committed in the new group, since no node is
    /// left that could contradict that.
    fn log_last(&self) -> LogId {
        let (term, index) = layout::end(&self.source.manifest);
        LogId { term: Term(term), index: LogIndex(index) }
    }

    /// Copies the segments, checks every frame, and makes them the log.
    fn restore_log(&self, log: &CommitLog, copier: &mut Copier<'_>) -> Result<(), RestoreError> {
        let manifest = &self.source.manifest;
        let staging = self.config.data_dir.join(LOG_DIR).join(RESTORE_DIR);
        let disk = FileDisk::new(&staging).map_err(failed("create", &staging))?;
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let log_dir = self.config.data_dir.join(LOG_DIR);
        let mut previous = None;
        for segment in &manifest.segments {
            let from = self.source.dir.join(layout::LOG).join(layout::segment_name(segment));
            let name = segment_name(LogOffset(segment.base));
            self.copy_segment(&from, &staging.join(&name), segment, &disk, copier)?;
            let corrupt = |problem: String| RestoreError::Damaged { path: from.clone(), problem };
            let size = manifest.segment_size;
            let checked = check_segment(&disk, self.source.group, size, extent(segment))
                .map_err(|error| corrupt(error.to_string()))?;
            if previous
                .is_some_and(|(limit, after)| limit == segment.base && after != checked.before)
            {
                return Err(corrupt("it does not follow the segment before".to_owned()));
            }
            previous = Some((segment.base + size, checked.after));
            let base = LogOffset(segment.base);
            adopt_segment(&disk, &name, base, size, (self.source.group, self.group))?;
            let to = log_dir.join(incoming_name(base));
            fs::rename(staging.join(&name), &to).map_err(failed("rename to", &to))?;
        }
        let first = &manifest.segments[0];
        let last = &manifest.segments[manifest.segments.len() - 1];
        let first = LogOffset(first.base);
        let end = LogOffset(last.base + last.len);
        let gaps = Gap::between(&manifest.segments.iter().map(extent).collect::<Vec<_>>());
        wait(|done| log.replace(Replacement { first, end, last: self.log_last(), gaps }, done))
    }

    fn copy_segment(
        &self,
        from: &Path,
        to: &Path,
        segment: &Segment,
        disk: &Arc<dyn Disk>,
        copier: &mut Copier<'_>,
    ) -> Result<(), RestoreError> {
        copier.copy(from, to, segment.len)?;
        let name = segment_name(LogOffset(segment.base));
        // The segment will be appended to, and must not run out of space midway.
        let fill = || {
            let file = disk.open(&name)?;
            file.preallocate(self.source.manifest.segment_size)?;
            file.sync_data()
        };
        fill().map_err(failed("fill", to))
    }

    /// Stores the state as a snapshot, from which the first start loads it.
    fn restore_state(&self, copier: &mut Copier<'_>) -> Result<(), RestoreError> {
        let manifest = &self.source.manifest;
        let from = self.source.dir.join(layout::STATE);
        let staging = self.config.data_dir.join(RESTORE_DIR);
        for file in &manifest.state {
            copier.copy(
                &from.join(layout::state_name(file)),
                &staging.join(&file.name),
                file.len,
            )?;
        }
        let names: Vec<String> = manifest.state.iter().map(|file| file.name.clone()).collect();
        let applied = Applied {
            log_id: Some(self.state_at()),
            membership: Some(manifest.membership.clone()),
        };
        let checkpoint = move |into: &Path| {
            let moved = || {
                fs::create_dir(into)?;
                names.iter().try_for_each(|name| fs::rename(staging.join(name), into.join(name)))
            };
            moved().map_err(|error: io::Error| CheckpointError::new(error))?;
            Ok(applied)
        };
        let store = SnapshotStore::open(&self.config.data_dir, self.group)?;
        let stored = store.build(Box::new(checkpoint))?;
        for (file, found) in
            manifest.state.iter().zip(self.stored_checksums(&stored.manifest.files))
        {
            if found != Some((file.len, file.crc)) {
                let path = stored.state().join(&file.name);
                let problem = "the copy differs from the backup".to_owned();
                return Err(RestoreError::Damaged { path, problem });
            }
        }
        Ok(())
    }

    /// The stored length and checksum of each file, in the order of the backup's manifest.
    fn stored_checksums<'a>(
        &'a self,
        stored: &[snapshot::manifest::StateFile],
    ) -> impl Iterator<Item = Option<(u64, u32)>> + use<'a> {
        let stored: BTreeMap<String, (u64, u32)> =
            stored.iter().map(|file| (file.name.clone(), (file.len, file.crc))).collect();
        self.source.manifest.state.iter().map(move |file| stored.get(&file.name).copied())
    }

    /// Appends the commands and the new membership entry, identical on all members, as if the
    /// lowest node had led a new term.
    fn add_members(&self, log: &CommitLog) -> Result<(), RestoreError> {
        let last = self.log_last();
        let frames = log.reader().frames(last.index..last.index.next(), 0)?;
        let stamp = frames.first().map_or(0, |frame| frame.record.stamp);
        let members = members_of(self.config)?;
        let mut records = Vec::new();
        let mut log_id = LogId { index: last.index.next(), ..last };
        if !self.commands.is_empty() {
            let body = batch::encode(self.commands.iter().map(Vec::as_slice));
            records.push(Record::new(log_id, Kind::Batch, stamp, body));
            log_id.index = log_id.index.next();
        }
        log_id.term.0 += 1;
        records.push(Record::new(log_id, Kind::Membership, stamp, membership::encode(&members)));
        wait(|done| log.append(records, done))?;
        log.set_committed(log_id.index);
        let lowest = self.config.peers.keys().next().copied().unwrap_or(NodeId(0));
        let voted = RaftVote::new_committed(log_id.term.0, lowest.0);
        wait(|done| log.save_vote(vote::encode(&voted), done))
    }
}

/// All peers, as voters.
pub(super) fn members_of(config: &Config) -> Result<Membership, Error> {
    let node = |addr: &String| Node::new(addr.clone(), String::new());
    let nodes: BTreeMap<u64, Node> = config.peers.iter().map(|(id, at)| (id.0, node(at))).collect();
    let voters: BTreeSet<u64> = nodes.keys().copied().collect();
    Membership::new(vec![voters], nodes)
        .map_err(|invalid| Error::Consensus { reason: invalid.to_string() })
}

fn extent(segment: &Segment) -> Extent {
    let last = LogId { term: Term(segment.last_term), index: LogIndex(segment.last_index) };
    Extent { base: LogOffset(segment.base), len: segment.len, last }
}

/// Queues an operation for the log's thread, and waits for it.
pub(super) fn wait(
    queue: impl FnOnce(commitlog::Done) -> Result<(), commitlog::Error>,
) -> Result<(), RestoreError> {
    let (sender, done) = mpsc::channel();
    // The receiver is read below.
    queue(Box::new(move |result| drop(sender.send(result))))?;
    Ok(done.recv().unwrap_or(Err(commitlog::Error::Closed))?)
}

/// Copies files and reports progress.
struct Copier<'a> {
    done: u64,
    total: u64,
    /// Links the files instead.
    links: bool,
    on_progress: &'a mut dyn FnMut(RestoreStep),
}

impl Copier<'_> {
    /// Copies the first `len` bytes. Syncs the file, but not its directory entry.
    fn copy(&mut self, from: &Path, to: &Path, len: u64) -> Result<(), RestoreError> {
        if self.links {
            fs::hard_link(from, to).map_err(failed("link", to))?;
            self.done += len;
            (self.on_progress)(RestoreStep::Copying { done: self.done, total: self.total });
            return File::open(to).and_then(|file| file.sync_all()).map_err(failed("sync", to));
        }
        let mut file = File::create_new(to).map_err(failed("create", to))?;
        for_each_chunk(from, len, &mut |part| {
            file.write_all(part).map_err(failed("write", to))?;
            self.done += part.len() as u64;
            (self.on_progress)(RestoreStep::Copying { done: self.done, total: self.total });
            Ok(())
        })?;
        file.sync_all().map_err(failed("sync", to))
    }
}
