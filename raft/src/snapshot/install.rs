//! Replaces this node's log and state with those of a completely received snapshot.
//!
//! ```text
//!   assembled/ ─rename─▶ installing/ : log replaced : state replaced ─rename─▶ <index>-<term>/
//! ```
//! A crash before the first rename leaves the node unchanged. After it, the next start completes
//! the installation: every step is idempotent.

use std::path::Path;
use std::sync::mpsc;

use commitlog::position::{LogId, LogOffset};
use commitlog::{CommitLog, Disk, Gap, Replacement, incoming_name};
use proto::ErrorChain;

use super::manifest::Manifest;
use super::store::{LOG, STATE, SnapshotStore};
use super::{Error, failed, files};
use crate::{Applied, ApplyError};

/// The components that an installation modifies.
pub(crate) struct Target<'a> {
    pub(crate) store: &'a SnapshotStore,
    pub(crate) log: &'a CommitLog,
    pub(crate) state: &'a mut dyn Installable,
}

/// A state that can be replaced.
pub(crate) trait Installable: Send {
    fn applied(&self) -> Applied;
    fn install(&mut self, from: &Path) -> Result<(), ApplyError>;
}

/// The positions of the state and the log after an installation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Installed {
    /// The state is as of this entry.
    pub(crate) last: LogId,
    /// The log's last entry, and its stamp.
    pub(crate) log_last: LogId,
    pub(crate) log_stamp: u64,
}

/// A durably completed step of an installation. Tests simulate a crash after each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Started,
    SegmentsLinked,
    LogReplaced,
    StateReplaced,
    SegmentsRemoved,
    Adopted,
}

impl Step {
    #[cfg(test)]
    pub(crate) const ALL: [Step; 6] = [
        Step::Started,
        Step::SegmentsLinked,
        Step::LogReplaced,
        Step::StateReplaced,
        Step::SegmentsRemoved,
        Step::Adopted,
    ];
}

type Steps<'a> = &'a mut dyn FnMut(Step) -> Result<(), Error>;

/// Installs the snapshot in the directory `received`. Blocks.
pub(crate) fn install(target: Target<'_>, received: &Path) -> Result<Installed, Error> {
    install_in_steps(target, received, &mut |_| Ok(()))
}

fn install_in_steps(
    target: Target<'_>,
    received: &Path,
    step: Steps<'_>,
) -> Result<Installed, Error> {
    files::rename(received, &target.store.installing())?;
    step(Step::Started)?;
    finish_in_steps(target, step)
}

/// Finishes an interrupted installation; `None` if there is none. Blocks.
pub(crate) fn finish(target: Target<'_>) -> Result<Option<Installed>, Error> {
    if !target.store.installing().exists() {
        return Ok(None);
    }
    tracing::info!("finishing the installation of a snapshot");
    finish_in_steps(target, &mut |_| Ok(())).map(Some)
}

/// A restart repeats this from the top, so each step must tolerate that it has been done already.
fn finish_in_steps(target: Target<'_>, step: Steps<'_>) -> Result<Installed, Error> {
    let Target { store, log, state } = target;
    let dir = store.installing();
    let manifest = Manifest::load(&dir)?;
    let last = manifest.last;

    // 1. Make the log hold the snapshot's last entry, before any state refers to it.
    if holds(log, last)? {
        // The log lacks only segments that are dead in a committed state.
        log.set_committed(last.index);
    } else {
        let end = manifest.log_end.ok_or(Error::Malformed("no end of the log"))?;
        let (first, gaps) = link_segments(log.disk(), &dir.join(LOG))?;
        step(Step::SegmentsLinked)?;
        replace_log(log, Replacement { first, end, last, gaps })?;
    }
    step(Step::LogReplaced)?;

    // 2. Replace the state, unless it has reached that entry already.
    if state.applied().log_id < Some(last) {
        state.install(&dir.join(STATE))?;
    }
    let found = state.applied().log_id;
    if found < Some(last) {
        return Err(Error::OtherState { expected: last, found });
    }
    step(Step::StateReplaced)?;

    // 3. Remove the received segments. The log has its own links to those that it needs.
    files::remove_dir(&dir.join(LOG))?;
    step(Step::SegmentsRemoved)?;

    // 4. Make the snapshot current. This renames `installing/`, which ends the installation.
    store.adopt(&dir, manifest)?;
    step(Step::Adopted)?;

    // The log may reach beyond the snapshot.
    let log_last = log.state().last.unwrap_or(last);
    let frames = log.reader().frames(log_last.index..log_last.index.next(), 0)?;
    let log_stamp = frames.first().map_or(0, |frame| frame.record.stamp);
    Ok(Installed { last, log_last, log_stamp })
}

/// Whether the log holds exactly this entry, and thus all unpurged entries before it.
pub(crate) fn holds(log: &CommitLog, id: LogId) -> Result<bool, Error> {
    match log.reader().frames(id.index..id.index.next(), 0) {
        Ok(frames) => Ok(frames.first().is_some_and(|frame| frame.record.log_id == id)),
        Err(commitlog::Error::Purged { .. }) => Ok(false),
        // The snapshot will replace the corrupt entry.
        Err(error @ commitlog::Error::Corrupt { .. }) => {
            tracing::warn!(error = %ErrorChain(&error), "ignoring a corrupt entry");
            Ok(false)
        }
        Err(error) => Err(error.into()),
    }
}

/// Links the segments in `from` into the log's directory; returns the lowest base, and the gaps.
fn link_segments(disk: &dyn Disk, from: &Path) -> Result<(LogOffset, Vec<Gap>), Error> {
    let mut first = None;
    let mut gaps = Vec::new();
    for (name, path) in files::list(from)? {
        if let Some(gap) = Gap::from_marker_name(&name) {
            gaps.push(gap);
            continue;
        }
        let digits = name.strip_suffix(".seg").ok_or(Error::Malformed("a strange segment"))?;
        let base = digits.parse().map_err(|_| Error::Malformed("a strange segment"))?;
        let linked = disk.link_in(&path, &incoming_name(LogOffset(base)));
        linked.map_err(failed("link", &path))?;
        first.get_or_insert(LogOffset(base));
    }
    disk.sync_dir().map_err(failed("sync the log beside", from))?;
    Ok((first.ok_or(Error::Malformed("no segments"))?, gaps))
}

fn replace_log(log: &CommitLog, with: Replacement) -> Result<(), Error> {
    let (sender, done) = mpsc::channel();
    let replaced = Box::new(move |result| {
        // The receiver is read below.
        let _ = sender.send(result);
    });
    log.replace(with, replaced)?;
    log.before_waiting();
    done.recv().map_err(|_gone| Error::LogStopped)??;
    Ok(())
}

#[cfg(test)]
#[path = "install_test.rs"]
mod tests;
