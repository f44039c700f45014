//! Finds or creates the group's backup, and runs the upload loops.

use std::{convert::Infallible, sync::Arc};

use futures::future::BoxFuture;
use proto::{Timestamp, clock::millis};
use tokio::sync::{Mutex, watch};

use super::{
    replica::Replica,
    session::{Leader, Schedule, Session, blocking},
    status::{Status, Task},
};
use crate::{
    error::Error,
    format::{Head, Predecessor, group_of},
    read::{backup::Backup, catalog::list},
    store::Store,
};

/// Keeps the backup of a leader current until the future is dropped, which is safe at any point.
/// Failures are retried, and reported in `status`.
pub fn upload<'a>(
    store: &'a Store,
    replica: Arc<dyn Replica>,
    schedule: Schedule,
    status: &'a Status,
) -> BoxFuture<'a, Infallible> {
    let leader = Leader(replica);
    status.lock().started = None;
    Box::pin(async move {
        loop {
            status.lock().errors.fill(None);
            let session =
                status.retry(Task::Tail, || resume(store, &leader, schedule, status)).await;
            tokio::select! {
                () = session.follow_tail() => {}
                never = session.make_generations() => match never {},
            }
        }
    })
}

async fn resume<'a>(
    store: &Store,
    leader: &Leader,
    schedule: Schedule,
    status: &'a Status,
) -> Result<Session<'a>, Error> {
    let backups = list(store, leader.broker_name()).await?;
    // A deposed leader would take its successor's entries for another history.
    leader.confirm().await?;
    let (id, mut head) = own_backup(leader, backups).await?;
    status.lock().latest = head.latest().map(Timestamp);
    status.lock().started = Some(Timestamp(head.started));
    head.interval = millis(schedule.interval);

    let mut position = head.end.entry.end;
    let has_gap = position < leader.span().start;
    if has_gap {
        for generation in &mut head.generations {
            generation.gap.get_or_insert(head.end);
        }
    }
    if has_gap || position == 0 {
        // The next generation uploads the older segments.
        let applied = leader.read_entry(leader.applied().0).await?;
        let last_byte = applied.map_or(leader.span().start, |entry| entry.end - 1);
        position = last_byte - last_byte % leader.segment_size();
    }

    let parent = store.child(leader.broker_name());
    let (store, lost_from) = (parent.child(&id), head.latest().filter(|_| has_gap));
    blocking(move || parent.create_private()).await?;
    let session = Session {
        leader: leader.clone(),
        store,
        schedule,
        status,
        head: watch::Sender::new(head),
        writing_head: Mutex::new(()),
        position: watch::Sender::new(position),
    };
    session.update_head(|_| {}).await?;
    if let Some(time) = lost_from {
        let after = crate::time::format_time(Timestamp(time));
        tracing::warn!(%after, "the log was purged before it was backed up; restore points resume with the next snapshot");
    }
    tracing::info!(url = %session.store.url(""), offset = position, "backing up");
    Ok(session)
}

/// The id and head of the backup that this log continues, or of a new one.
///
/// The group id does not suffice: two restores of one point with the same peers have equal ids, and
/// then diverge.
async fn own_backup(leader: &Leader, backups: Vec<Backup>) -> Result<(String, Head), Error> {
    let group = leader.group_id().to_string();
    let (mut own, mut predecessors) = (Vec::new(), Vec::new());
    for backup in &backups {
        let end = backup.head.end;
        let is_in_log = leader.read_entry(end.entry.index).await? == Some(end.entry);
        let is_purged = end.entry.end <= leader.span().start;
        if group_of(&backup.id) == Some(&group) && (is_in_log || is_purged) {
            own.push(((is_in_log, end.time), backup));
        } else if is_in_log {
            predecessors.push(Predecessor { id: backup.id.clone(), time: end.time });
            predecessors.extend(backup.head.predecessors.clone());
        }
    }
    if let Some((_, backup)) = own.into_iter().max_by_key(|(rank, _)| *rank) {
        if let Some(error) = backup.damage() {
            tracing::warn!(%error, "rebuilding the backup's head from its manifests");
        }
        let started = Some(backup.head.started).filter(|time| *time > 0).unwrap_or(leader.now().0);
        return Ok((backup.id.clone(), Head { started, ..backup.head.clone() }));
    }
    predecessors.sort_by_key(|it| (it.id.clone(), it.time));
    predecessors.dedup();
    let numbered = (2..).map(|number| format!("{group}-{number}"));
    let mut ids = std::iter::once(group.clone()).chain(numbered);
    let id = ids.find(|id| backups.iter().all(|it| it.id != *id)).expect("numbers do not run out");
    Ok((id, Head { started: leader.now().0, predecessors, ..Head::default() }))
}
