//! Opens a log directory: checks its identity, completes interrupted operations, and finds the end
//! of the log.

use std::collections::{BTreeMap, VecDeque};
use std::io::IoSlice;
use std::sync::Arc;

use crate::cache::TailCache;
use crate::config::Config;
use crate::cursor::{corrupt, size};
use crate::disk::{Disk, DiskFile};
use crate::error::{Check, Error};
use crate::frame::{Mismatch, frame_len};
use crate::gap::{self, Gaps, MARKER};
use crate::hard_state::{FILE, HardState, HardStateFile, PendingTruncation};
use crate::header::{SegmentHeader, segment_base, segment_name};
use crate::identity::Identity;
use crate::layout::SEGMENT_HEADER;
use crate::position::{LogId, LogIndex, LogOffset};
use crate::recovery::{ScanContext, scan};
use crate::replace::finish_replacement;
use crate::segment::Segment;
use crate::shared::{Inner, Pins, SyncStats};
use crate::spares::{Active, Spares, write_zeros};
use crate::tail::Tail;
use crate::verify::segment_header;

/// Chunk size for clearing and rewriting the tail.
const CLEAR_CHUNK: u64 = 1 << 20;

/// The result of recovery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    pub last: Option<LogId>,
    pub purged: Option<LogId>,
    /// No written data can be missing: the log was closed cleanly, or only the process died and the
    /// machine did not.
    pub clean: bool,
    /// The torn tail that was truncated. It was never acknowledged.
    pub cut: Option<TornTail>,
    pub segments: usize,
    /// Bytes whose checksums were verified.
    pub checked_bytes: u64,
    /// Synced bytes that were lost, which only [`Config::cut_damage`](crate::Config) allows.
    pub lost: Option<u64>,
}

/// A torn tail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub at: LogOffset,
    /// Length up to the last non-zero byte.
    pub bytes: u64,
}

pub(crate) struct Opened {
    pub(crate) hard: HardStateFile,
    pub(crate) inner: Inner,
    pub(crate) active: Option<Active>,
    pub(crate) recovered: Recovered,
}

/// Recovers the log in a directory, or creates one.
pub(crate) fn open(
    config: &Config,
    disk: &Arc<dyn Disk>,
    identity: Identity,
) -> Result<Opened, Error> {
    let names = disk.list().map_err(|e| Error::io("list", ".", e))?;
    if !names.is_empty() {
        // The previous process may have died between creating a file and syncing its name, and this
        // process may acknowledge entries in that file.
        disk.sync_dir().map_err(|e| Error::io("sync", ".", e))?;
    }

    // 1. Check that the log is this node's before any of it is removed.
    let bases = segment_bases(&names);
    let has_hard_state = names.iter().any(|name| name == FILE);
    let mut hard = hard_state(&**disk, has_hard_state, bases.is_empty(), identity)?;
    check_identity(hard.state(), identity)?;

    // 2. Complete a replacement or truncation that a crash interrupted. Until then the segments
    // need not form one log.
    finish_replacement(&**disk, &mut hard)?;
    let names = disk.list().map_err(|e| Error::io("list", ".", e))?;
    let bases = finish_truncation(&**disk, segment_bases(&names), &mut hard)?;

    // 3. Find the end of the valid frames.
    let before = check_identity(hard.state(), identity)?;
    let files = segment_headers(config, &**disk, &bases, &before)?;
    let gaps = check_none_missing(config, &files, &names, &before)?;
    let clean = before.clean || same_boot(&before, identity);
    // The settings may have changed since the last run.
    let unsynced_bound = before.unsynced_bound.max(config.unsynced_bound());
    let context = ScanContext {
        synced: before.synced,
        // A process crash leaves a prefix of the last write; a machine crash may leave any part.
        torn_reach: if clean { 0 } else { unsynced_bound },
        search: 2 * frame_len(config.max_body),
        closed: before.clean,
        cut_damage: config.cut_damage,
    };
    let found = find_end(disk, &files, context)?;
    let lost = found.tail.end < before.synced;

    // 4. Cut the torn tail, and make the rest durable.
    let cached_from = if same_boot(&before, identity) {
        before.synced.min(found.tail.end)
    } else {
        // After a reboot, the scan has read every byte from the disk.
        found.tail.end
    };
    let reach = match (lost, before.clean) {
        // Frames past the end were once valid, and a later recovery must not find them.
        (true, _) => config.segment_size,
        (false, true) => 0,
        (false, false) => unsynced_bound,
    };
    let retained = RetainedTail { tail: found.tail, synced: cached_from, reach };
    let (active, cut) = repair_tail(&**disk, files.last(), &retained)?;
    let recovered = Recovered {
        last: found.tail.last.max(before.purged),
        purged: before.purged,
        clean,
        cut,
        segments: files.len(),
        checked_bytes: found.checked_bytes,
        lost: lost.then(|| before.synced - found.tail.end),
    };

    // 5. Move the synced mark to the end, which step 4 has made durable. The log counts as not
    // closed from here on, so that the next start looks for a torn tail.
    let synced = found.tail.end;
    let boot_id = identity.boot_id;
    let unsynced_bound = config.unsynced_bound();
    // A removal that was recorded and then interrupted no longer excuses its segment.
    let start = before.start.and(files.first().map(|first| first.base));
    hard.save(HardState { boot_id, clean: false, synced, unsynced_bound, start, ..before })?;
    if start.is_some() {
        gap::remove_other_markers(&**disk, MARKER, &gaps)?;
    }

    let spares = Spares::start(disk.clone(), config)?;
    let inner = inner_at(found, gaps, &before, spares, config.tail_cache_bytes);
    inner.assert_marks();
    Ok(Opened { hard, inner, active, recovered })
}

fn segment_bases(names: &[String]) -> Vec<LogOffset> {
    names.iter().filter_map(|name| segment_base(name)).collect()
}

/// Opens the hard state, or creates it in a new directory.
fn hard_state(
    disk: &dyn Disk,
    exists: bool,
    no_segments: bool,
    identity: Identity,
) -> Result<HardStateFile, Error> {
    let new = HardState {
        node_id: identity.node_id,
        group_id: identity.group_id,
        boot_id: identity.boot_id,
        clean: true,
        ..HardState::default()
    };
    match (exists, no_segments) {
        (true, _) => HardStateFile::open(disk, no_segments, new),
        (false, true) => HardStateFile::create(disk, new),
        (false, false) => Err(Error::Missing { file: FILE.to_owned() }),
    }
}

/// Checks that the log belongs to this node and group.
fn check_identity(state: HardState, identity: Identity) -> Result<HardState, Error> {
    if state.node_id != identity.node_id {
        return Err(Error::ForeignNode { expected: identity.node_id, found: state.node_id });
    }
    match (state.group_id, identity.group_id) {
        (Some(found), Some(expected)) if found != expected => {
            Err(Error::ForeignGroup { expected, found })
        }
        (found, given) => Ok(HardState { group_id: found.or(given), ..state }),
    }
}

fn same_boot(before: &HardState, identity: Identity) -> bool {
    before.boot_id.is_some() && before.boot_id == identity.boot_id
}

/// Completes a truncation that a crash interrupted: removes the later segments, newest first, and
/// zeroes the rest. Returns the remaining segments.
fn finish_truncation(
    disk: &dyn Disk,
    mut bases: Vec<LogOffset>,
    hard: &mut HardStateFile,
) -> Result<Vec<LogOffset>, Error> {
    let before = hard.state();
    let Some(PendingTruncation { at, dirty_end }) = before.truncation else { return Ok(bases) };

    // 1. Remove the newest segment first, so that another crash leaves no gap.
    while let Some(base) = bases.pop_if(|base| *base >= at) {
        let name = segment_name(base);
        disk.remove(&name).map_err(|e| Error::io("remove", &name, e))?;
        disk.sync_dir().map_err(|e| Error::io("sync the directory of", &name, e))?;
    }

    // 2. Zero the truncated frames of the last segment, or the scan would take them for entries.
    // `dirty_end` may lie in a segment that step 1 removed.
    if let Some(&base) = bases.last() {
        let name = segment_name(base);
        let io = |action| {
            let name = &name;
            move |source| Error::io(action, name, source)
        };
        let file = disk.open(&name).map_err(io("open"))?;
        let limit = base + file.size().map_err(io("read"))?;
        let dirty = dirty_end.min(limit).0.saturating_sub(at.0);
        write_zeros(&*file, at - base, dirty).map_err(io("clear"))?;
        file.sync_data().map_err(io("sync"))?;
    }

    // 3. Clear the record last. After a crash before this, the next start repeats both steps.
    let synced = before.synced.min(at);
    hard.save(HardState { truncation: None, synced, ..before })?;
    Ok(bases)
}

/// Reads all segment headers. Each file is closed again, since a log can have more segments than
/// the open file limit.
fn segment_headers(
    config: &Config,
    disk: &dyn Disk,
    bases: &[LogOffset],
    before: &HardState,
) -> Result<Vec<SegmentHeader>, Error> {
    let header = |&base: &LogOffset| {
        segment_header(config.segment_size, disk, &segment_name(base), base, before.group_id)
    };
    bases.iter().map(header).collect()
}

/// Checks that every absent segment was removed on purpose, and returns the gaps.
fn check_none_missing(
    config: &Config,
    files: &[SegmentHeader],
    names: &[String],
    before: &HardState,
) -> Result<Gaps, Error> {
    let size = config.segment_size;
    let missing = |base| Error::Missing { file: segment_name(base) };
    let needed = before.purged.map_or(LogIndex(0), |purged| purged.index.next());

    // 1. Between two segments, only a marked gap of purged entries may be absent.
    let markers = gap::markers(names, MARKER);
    let mut gaps = Gaps::new();
    for [older, newer] in files.array_windows() {
        let absent = older.base + size..newer.base;
        if absent.start == absent.end {
            continue;
        }
        let gap = gap::explain(&markers, &absent).map_err(missing)?;
        if newer.first_index > needed {
            return Err(missing(absent.start));
        }
        gaps.insert(gap.start, gap);
    }

    // 2. A gap never ends the log: the segment after it is missing, not those in it.
    let limit = files.last().map(|last| last.base + size);
    let trailing = markers.iter().filter(|gap| Some(gap.start) == limit && gap.end < before.synced);
    if let Some(base) = trailing.map(|gap| gap.end).max() {
        return Err(missing(base));
    }

    // 3. The log must begin at its recorded start, and with the entries that are not purged.
    match (files.first(), before.start) {
        (Some(first), Some(start)) if first.base > start => Err(missing(start)),
        (Some(first), _) if first.first_index > needed => {
            Err(missing(LogOffset(first.base.0.saturating_sub(size))))
        }
        (None, _) if before.synced > LogOffset(0) => {
            Err(missing(LogOffset(before.synced.0 - before.synced.0 % size)))
        }
        _ => Ok(gaps),
    }
}

struct ScanResult {
    tail: Tail,
    segments: BTreeMap<u64, Arc<Segment>>,
    checked_bytes: u64,
}

/// Verifies every frame from the segment of the synced mark on. Older segments were fully synced
/// before that one was created, and are verified on read.
fn find_end(
    disk: &Arc<dyn Disk>,
    files: &[SegmentHeader],
    context: ScanContext,
) -> Result<ScanResult, Error> {
    let start = files.iter().rposition(|header| header.base <= context.synced).unwrap_or(0);
    let mut found = ScanResult { tail: Tail::EMPTY, segments: BTreeMap::new(), checked_bytes: 0 };
    for (i, header) in files.iter().enumerate() {
        if i < start {
            let segment = Segment::sealed(disk.clone(), *header);
            found.segments.insert(header.base.0, Arc::new(segment));
            continue;
        }
        if i > start {
            continues(&found.tail, header)?;
        }
        let segment = Segment::growing(disk.clone(), *header, false);
        let file = open_segment(&**disk, header.base)?;
        found.tail = scan(&segment, &file, i + 1 == files.len(), context)?;
        found.checked_bytes += found.tail.end - header.base;
        found.segments.insert(header.base.0, Arc::new(segment));
    }
    Ok(found)
}

/// A segment must continue its predecessor, unless a gap lies between them, or a purge went past
/// the log's end.
fn continues(tail: &Tail, header: &SegmentHeader) -> Result<(), Error> {
    let gap = header.prev.map(|id| id.index) > tail.last.map(|id| id.index);
    if gap || (header.prev == tail.last && header.chain == tail.chain) {
        return Ok(());
    }
    let mismatch = Mismatch::new(Check::Chain, tail.chain, header.chain);
    Err(corrupt(header.base, header.base, mismatch))
}

fn open_segment(disk: &dyn Disk, base: LogOffset) -> Result<Arc<dyn DiskFile>, Error> {
    let name = segment_name(base);
    disk.open(&name).map_err(|e| Error::io("open", &name, e))
}

/// The part of the last segment that recovery keeps.
struct RetainedTail {
    tail: Tail,
    /// Bytes from this offset on may be only in the page cache.
    synced: LogOffset,
    /// A torn write may have left bytes up to this far past the end.
    reach: u64,
}

/// Zeroes the remains of a torn write past the end, and makes the retained bytes durable.
fn repair_tail(
    disk: &dyn Disk,
    last: Option<&SegmentHeader>,
    retained: &RetainedTail,
) -> Result<(Option<Active>, Option<TornTail>), Error> {
    let &RetainedTail { tail, synced, reach } = retained;
    let Some(header) = last else { return Ok((None, None)) };
    let base = header.base;
    let file = open_segment(disk, base)?;
    let io = |action| move |source| Error::io(action, &segment_name(base), source);

    // 1. Zero the torn write, so that none of it is left behind the entries that follow.
    let until = (base + header.segment_size).min(tail.end + reach);
    let cut = clear_torn_tail(&*file, base, tail.end, until)?;

    // 2. Write the unsynced bytes again, so that the sync covers them. After it, the entire tail
    // counts as synced.
    rewrite(&*file, base, synced, tail.end).map_err(io("write"))?;
    file.sync_data().map_err(io("sync"))?;

    let active = Active { base, file, recycled: true };
    Ok((Some(active), cut))
}

/// Zeroes the bytes between the log's `end` and `until`. Returns `None` if all were zero already.
fn clear_torn_tail(
    file: &dyn DiskFile,
    base: LogOffset,
    end: LogOffset,
    until: LogOffset,
) -> Result<Option<TornTail>, Error> {
    let io = |action| move |source| Error::io(action, &segment_name(base), source);
    let mut cut = None;
    let mut at = end;
    // A chunk of zeros does not end the search: a machine crash may leave any part of a write.
    while at < until {
        let len = CLEAR_CHUNK.min(until - at);
        let mut buf = vec![0; size(len)];
        file.read_at(&mut buf, at - base).map_err(io("read"))?;

        if let Some(last_dirty) = buf.iter().rposition(|&byte| byte != 0) {
            let dirty_len = last_dirty as u64 + 1;
            write_zeros(file, at - base, dirty_len).map_err(io("clear"))?;
            cut = Some(TornTail { at: end, bytes: at + dirty_len - end });
        }
        at = at + len;
    }
    Ok(cut)
}

/// Rewrites the bytes between `from` and `to`. After a failed sync, the page cache may hold data
/// that never reached the disk and that no later sync would write.
fn rewrite(
    file: &dyn DiskFile,
    base: LogOffset,
    from: LogOffset,
    to: LogOffset,
) -> std::io::Result<()> {
    let mut at = from.max(base + SEGMENT_HEADER);
    while at < to {
        let mut buf = vec![0; size(CLEAR_CHUNK.min(to - at))];
        file.read_at(&mut buf, at - base)?;
        file.write_at(&mut [IoSlice::new(&buf)], at - base)?;
        at = at + buf.len() as u64;
    }
    Ok(())
}

fn inner_at(
    ScanResult { tail, segments, .. }: ScanResult,
    gaps: Gaps,
    hard: &HardState,
    spares: Spares,
    cache_bytes: u64,
) -> Inner {
    let last = tail.last.max(hard.purged);
    Inner {
        tail,
        last,
        purged: hard.purged,
        committed: hard.committed.min(last.map(|id| id.index)),
        vote: hard.vote,
        written: tail.end,
        synced: tail.end,
        cache: TailCache::new(cache_bytes),
        segments,
        gaps,
        spares,
        pending_segments: 0,
        queue: VecDeque::new(),
        truncating: false,
        replacing: false,
        pins: Pins::default(),
        generation: 0,
        syncs: SyncStats::default(),
        poisoned: None,
        closed: false,
    }
}
