//! Relates the leader's log to the backups in the store: its own, and those that it starts from.

use proto::ErrorChain;
use proto::standby::epoch_of;

use super::session::Leader;
use crate::{
    error::Error,
    format::{Base, End, Entry, Generation, Head, Predecessor, group_of, offsets},
    read::{backup::Backup, chunks::plan},
};

/// The id and head of the backup that this log continues, or of a new one.
///
/// The group id does not suffice: two restores of one point with the same peers have equal ids, and
/// then diverge. So do the two sides of a failover, which differ in their epoch.
pub(super) async fn own_backup(
    leader: &Leader,
    backups: Vec<Backup>,
) -> Result<(String, Head), Error> {
    let group = leader.group_id().to_string();
    let epoch = epoch_of(leader.term());
    let mut own = Vec::new();
    let mut predecessors = Vec::new();
    let mut diverged = Vec::new();
    let mut unreadable = Vec::new();
    for backup in &backups {
        let end = backup.head.end;
        let is_in_log = leader.has(end.entry).await?;
        let last_byte = end.entry.end.saturating_sub(1)..end.entry.end;
        let is_purged = leader.removed().covers(&offsets(&last_byte));
        // An earlier restore of the same point ended before this one began.
        let is_earlier =
            leader.restored_at().is_some_and(|restored| (1..restored.0).contains(&end.time));
        let is_same_group = group_of(&backup.id) == Some(&group)
            && (backup.is_unreadable || backup.head.epoch() == epoch);
        if backup.is_unreadable {
            unreadable.extend((is_same_group && !is_earlier).then_some(backup));
        } else if is_same_group && (is_in_log || is_purged) {
            own.push(((is_in_log, end.time), backup));
        } else if is_in_log {
            predecessors.push(Predecessor { id: backup.id.clone(), time: end.time });
            predecessors.extend(backup.head.predecessors.clone());
        } else if is_same_group && !is_earlier {
            diverged.push(backup.id.clone());
        }
    }
    let own = own.into_iter().max_by_key(|(rank, _)| *rank).map(|(_, backup)| backup);
    // One that was written later may be the backup that this log continues.
    unreadable.retain(|other| own.is_none_or(|own| own.head.end.time < other.head.end.time));
    unreadable.into_iter().try_for_each(Backup::require_readable)?;
    if let Some(backup) = own {
        if let Some(error) = backup.damage() {
            tracing::warn!(error = %error, "rebuilding the backup's head from its manifests");
        }
        let started = Some(backup.head.started).filter(|time| *time > 0).unwrap_or(leader.now().0);
        return Ok((backup.id.clone(), Head { started, ..backup.head.clone() }));
    }
    predecessors.sort_by_key(|predecessor| (predecessor.id.clone(), predecessor.time));
    predecessors.dedup();
    let numbered = (2..).map(|number| format!("{group}-{number}"));
    let mut ids = std::iter::once(group.clone()).chain(numbered);
    let id = ids
        .find(|id| backups.iter().all(|backup| backup.id != *id))
        .expect("numbers do not run out");
    let mut head =
        Head { started: leader.now().0, predecessors, diverged, epoch, ..Head::default() };
    inherit(leader, &backups, &mut head).await?;
    Ok((id, head))
}

/// Makes a new backup restorable at once, with the objects of the backup that shares most of its log.
async fn inherit(leader: &Leader, backups: &[Backup], head: &mut Head) -> Result<(), Error> {
    for backup in backups {
        let from = head.end.entry.end.max(leader.unbroken_from());
        let entry = match last_common_entry(leader, backup, from).await {
            Err(error @ Error::Store { .. }) => {
                tracing::warn!(error = %ErrorChain(&error), "an earlier backup is unreadable; the new one does not use it");
                None
            }
            entry => entry?,
        };
        let Some(entry) = entry else { continue };
        let reaches = |generation: &&Generation| {
            (generation.entry.end..=backup.head.end_of(generation).entry.end).contains(&entry.end)
        };
        let generations = backup.head.generations.iter().filter(reaches);
        let generations: Vec<_> = generations
            .map(|generation| Generation { time: entry.stamp, gap: None, ..*generation })
            .collect();
        if generations.is_empty() {
            continue;
        }
        head.generations = generations;
        head.end = End { entry, time: entry.stamp };
        head.bases.clone_from(&backup.head.bases);
        head.bases.push(Base { id: backup.id.clone(), end: entry.end });
        head.bases.iter_mut().for_each(|base| base.end = base.end.min(entry.end));
    }
    Ok(())
}

/// The last entry beyond the offset `from` that both logs have, to within a chunk.
async fn last_common_entry(
    leader: &Leader,
    backup: &Backup,
    from: u64,
) -> Result<Option<Entry>, Error> {
    let known = backup
        .head
        .generations
        .iter()
        .map(|generation| generation.entry)
        .chain([backup.head.end.entry]);
    let mut common = None;
    let mut until = None;
    for entry in known.filter(|entry| entry.end > from).collect::<Vec<_>>() {
        if !leader.has(entry).await? {
            until = Some(entry.end);
            break;
        }
        common = Some(entry);
    }
    let Some(until) = until else { return Ok(common) };
    let mut pieces = plan(&backup.chunks().await?, common.map_or(from, |common| common.end)..until);
    pieces.retain(|piece| piece.range.end < until.min(leader.span().end));
    let mut rest = &pieces[..];
    while let (before, [piece, after @ ..]) = rest.split_at(rest.len() / 2) {
        let last = match backup.read_piece(piece).await {
            Ok(data) => piece.entries(&data, leader.segment_size()).and_then(|mut all| all.pop()),
            Err(error) if error.is_damage() => None,
            Err(error) => return Err(error),
        };
        match last.map(Entry::from) {
            Some(entry) if leader.has(entry).await? => {
                common = Some(entry);
                rest = after;
            }
            Some(_) | None => rest = before,
        }
    }
    Ok(common)
}
