//! Writes a backup of a group that never ran: an empty state, and a log with the caller's commands.
//! Restoring it gives a replica whose state the caller has derived from elsewhere.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use bytes::Bytes;
use commitlog::position::{LogId, LogIndex};
use commitlog::{CommitLog, GroupId, Kind, Record};
use proto::backup as layout;
use proto::backup_rpc::{self, Manifest, Segment};
use sha2::{Digest as _, Sha256};

use super::replay::entry;
use super::restore::{RestoreError, failed, members_of, open_log_at, wait};
use super::staged::{StagedRestore, clear};
use crate::proposal::batch;
use crate::{Error, StateMachine, membership};

/// Commands are put into entries of about this size.
const ENTRY_BYTES: usize = 256 << 10;

/// The contents of such a backup.
#[derive(Debug)]
pub struct CommandLog {
    /// Each as parts to concatenate.
    pub commands: Vec<Vec<Bytes>>,
    /// The time of all entries.
    pub stamp: u64,
    pub segment_size: u64,
}

/// Puts the files into `staged`, and returns their manifest. Equal commands give an equal group.
/// `state` must be empty, and is of no further use. Blocks.
///
/// # Errors
/// The disk fails.
pub fn stage_commands(
    staged: &StagedRestore<'_>,
    contents: &CommandLog,
    state: &mut impl StateMachine,
) -> Result<Manifest, RestoreError> {
    let CommandLog { commands, stamp, segment_size } = contents;
    let mut hasher = Sha256::new();
    commands.iter().flatten().for_each(|part| hasher.update(part));
    let group_id: [u8; 16] = hasher.finalize()[..16].try_into().expect("sixteen bytes");
    let dir = staged.dir().join(layout::LOG);
    clear(&dir, &[])?;
    let group = GroupId(u128::from_be_bytes(group_id));
    let log = open_log_at(&dir, staged.config, group, *segment_size)?;

    let members = membership::encode(&members_of(staged.config)?);
    let state_at = LogId::new(1, 1);
    let opening = vec![
        Record::new(LogId::new(0, 0), Kind::Membership, *stamp, members),
        Record::new(state_at, Kind::Blank, *stamp, Bytes::new()),
    ];
    wait(|done| log.append(opening, done))?;
    let mut highest = 0;
    let frames = log.reader().frames(LogIndex(0)..state_at.index.next(), ENTRY_BYTES)?;
    let entries = frames.into_iter().map(|frame| entry(frame, &mut highest));
    entries.collect::<Result<_, _>>().and_then(|all| state.apply(all)).map_err(Error::from)?;
    let last = append_commands(&log, state_at, contents)?;

    let mut segments = Vec::new();
    for extent in log.reader().extents(last)? {
        segments.push(Segment {
            base: extent.base.0,
            len: extent.len,
            crc: 0,
            last_term: extent.last.term.0,
            last_index: extent.last.index.0,
        });
    }
    log.close()?;
    for segment in &segments {
        let path = dir.join(layout::segment_name(segment));
        let file = File::options().write(true).open(&path);
        file.and_then(|file| file.set_len(segment.len)).map_err(failed("truncate", &path))?;
    }
    let dir = staged.dir().join(layout::STATE);
    Ok(Manifest {
        broker_name: staged.config.broker_name.clone(),
        group_id: Bytes::copy_from_slice(&group_id),
        term: state_at.term.0,
        index: state_at.index.0,
        membership: state.applied().membership.unwrap_or_default(),
        state: write_state(&dir, state).map_err(failed("write", &dir))?,
        segment_size: *segment_size,
        segments,
        taken_at_ms: *stamp,
        ..Manifest::default()
    })
}

/// Returns the last entry.
fn append_commands(
    log: &CommitLog,
    mut last: LogId,
    contents: &CommandLog,
) -> Result<LogId, RestoreError> {
    let mut rest = &contents.commands[..];
    while !rest.is_empty() {
        let mut bytes = 0;
        let has_room = |command: &&Vec<Bytes>| {
            let had_room = bytes < ENTRY_BYTES;
            bytes += command.iter().map(Bytes::len).sum::<usize>();
            had_room
        };
        let commands;
        (commands, rest) = rest.split_at(rest.iter().take_while(has_room).count());
        last.index = last.index.next();
        let body = batch::encode(commands.iter().map(Vec::as_slice));
        let record = Record::new(last, Kind::Batch, contents.stamp, body);
        wait(|done| log.append(vec![record], done))?;
    }
    Ok(last)
}

/// Replaces `dir` with a checkpoint, whose files have the names that a backup gives them.
fn write_state(dir: &Path, state: &impl StateMachine) -> io::Result<Vec<backup_rpc::File>> {
    if dir.exists() {
        fs::remove_dir_all(dir)?;
    }
    state.checkpoint()(dir).map_err(io::Error::other)?;
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()? {
        let data = fs::read(entry.path())?;
        let file = backup_rpc::File {
            name: entry.file_name().to_string_lossy().into_owned(),
            len: data.len() as u64,
            crc: crc32fast::hash(&data),
        };
        fs::rename(entry.path(), dir.join(layout::state_name(&file)))?;
        files.push(file);
    }
    Ok(files)
}
