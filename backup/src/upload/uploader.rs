//! Finds or creates the group's backup, and runs the upload loops.

use std::{convert::Infallible, sync::Arc};

use futures::future::BoxFuture;
use proto::{Timestamp, clock::millis};
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use super::{
    lineage::own_backup,
    replica::Replica,
    session::{Leader, Schedule, Session, Tail, blocking},
    status::{Status, Task},
};
use crate::{error::Error, read::catalog::list, store::Store};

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
    let has_gap = position < leader.unbroken_from();
    if has_gap {
        for generation in &mut head.generations {
            generation.gap.get_or_insert(head.end);
        }
    }
    if has_gap || position == 0 {
        // The next generation uploads the older segments.
        let applied = leader.read_entry(leader.applied().0).await?;
        let last_byte = applied.map_or(leader.unbroken_from(), |entry| entry.end - 1);
        position = last_byte - last_byte % leader.segment_size();
    }

    let parent = store.child(leader.broker_name());
    let store = parent.child(&id);
    let lost_from = head.latest().filter(|_| has_gap);
    let directory = parent.clone();
    blocking(move || directory.create_private()).await?;
    let session = Session {
        leader: leader.clone(),
        store,
        schedule,
        status,
        parent,
        tail: watch::Sender::new(Tail { position, end: head.end, is_behind: false }),
        head: watch::Sender::new(head),
        next_head: Mutex::new(Instant::now()),
    };
    session.update_head(|_| {}).await?;
    session.report_divergence().await;
    if let Some(time) = lost_from {
        let after = crate::time::format_time(Timestamp(time));
        tracing::warn!(%after, "the log was purged before it was backed up; restore points resume with the next snapshot");
    }
    tracing::info!(url = %session.store.url(""), offset = position, "backing up");
    Ok(session)
}
