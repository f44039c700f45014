//! Finds the backups in a store, and chooses among those of one broker name.

use futures::TryStreamExt;
use proto::Timestamp;

use super::backup::Backup;
use crate::{
    error::Error,
    format::{LOG, Predecessor, group_of},
    store::Store,
};

/// The broker names that may have backups.
///
/// # Errors
/// The store fails.
pub async fn broker_names(store: &Store) -> Result<Vec<String>, Error> {
    store.directories().await
}

/// The backups of a broker name, oldest first. Each restore begins another one.
///
/// # Errors
/// The store fails, or a backup is from a newer release.
pub async fn list(store: &Store, broker: &str) -> Result<Vec<Backup>, Error> {
    let (parent, mut backups) = (store.child(broker), Vec::new());
    for id in parent.directories().await? {
        if group_of(&id).is_none() {
            continue;
        }
        let backup = Backup::open(&parent, id).await?;
        // Some stores keep the empty directories of a deleted backup.
        let is_deleted = backup.damage().is_some()
            && backup.generations() == 0
            && backup.store.list(LOG).try_next().await?.is_none();
        backups.extend((!is_deleted).then_some(backup));
    }
    backups.sort_by_key(|backup| backup.head.started);
    Ok(backups)
}

/// The backup with this id, or else the only one that no other continues. With `until`, backups that
/// began later are left out. The newest is never assumed: it may be that of a restore drill.
///
/// # Errors
/// There is no such backup, or there are several.
pub async fn choose(
    store: &Store,
    broker: &str,
    id: Option<&str>,
    until: Option<Timestamp>,
) -> Result<Backup, Error> {
    let (mut backups, url) = (list(store, broker).await?, store.url(broker));
    if backups.is_empty() {
        return Err(Error::Refused(format!("there is no backup at {url}")));
    }
    let all: String = backups.iter().flat_map(|it| ["\n  ".to_owned(), it.to_string()]).collect();
    backups.retain(|backup| match (id, backup.head.generations.first()) {
        (Some(id), _) => backup.id == id,
        (None, Some(_)) => until.is_none_or(|until| backup.head.started <= until.0),
        (None, None) => backup.damage().is_some(),
    });
    let continued: Vec<_> = backups.iter().flat_map(|it| it.head.predecessors.clone()).collect();
    backups.retain(|it| {
        !continued.contains(&Predecessor { id: it.id.clone(), time: it.head.end.time })
    });
    match backups.len() {
        1 => Ok(backups.remove(0)),
        0 => Err(Error::Refused(format!("no backup at {url} matches; it has:{all}"))),
        _ => Err(Error::Refused(format!(
            "{url} has backups with different histories; choose one by its backup id:{all}"
        ))),
    }
}
