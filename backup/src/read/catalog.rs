//! Finds the backups in a store, chooses among those of one broker name, and deletes them.

use std::collections::BTreeMap;

use prost::Message as _;
use proto::{Timestamp, raft_rpc::Membership};

use super::backup::{Backup, read_manifest};
use crate::{
    error::Error,
    format::{HEAD, HEAD_KIND, Head, LOG, MANIFESTS, Predecessor, STATE, group_of},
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
    list_in(&store.child(broker)).await
}

async fn list_in(parent: &Store) -> Result<Vec<Backup>, Error> {
    let mut backups = Vec::new();
    for id in parent.directories().await? {
        if group_of(&id).is_none() {
            continue;
        }
        backups.extend(Backup::open(parent, id).await?);
    }
    backups.sort_by_key(|backup| backup.head.started);
    Ok(backups)
}

/// The backup with this id, or else the only one that no other replaces. With `until`, backups that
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
    let mut backups = list(store, broker).await?;
    let url = store.url(broker);
    if backups.is_empty() {
        return Err(Error::Refused(format!("there is no backup at {url}")));
    }
    let mut all = String::new();
    let mut members = BTreeMap::new();
    for backup in &backups {
        let addresses = backup.members().await;
        let unused = if backup.head.unused { "; no message since its restore" } else { "" };
        all += &format!("\n  {backup} at {}{unused}", addresses.join(","));
        if let Err(error) = backup.require_readable() {
            all += &format!("; {error}");
        }
        members.insert(backup.id.clone(), addresses);
    }
    // Its broker group has all of the old one, took its place, and has stored messages since.
    let replaces = |new: &Backup, old: &Backup| {
        let took_its_place = if old.is_unreadable {
            new.head.predecessors.iter().any(|predecessor| predecessor.id == old.id)
                && old.head.end.time <= new.head.started
        } else {
            let end = Predecessor { id: old.id.clone(), time: old.head.end.time };
            new.head.predecessors.contains(&end)
                && members[&new.id].iter().any(|address| members[&old.id].contains(address))
        };
        took_its_place && !new.head.unused
    };
    backups.retain(|backup| match (id, backup.head.generations.first()) {
        (Some(id), _) => backup.id == id,
        (None, Some(_)) => until.is_none_or(|until| backup.head.started <= until.0),
        (None, None) => backup.damage().is_some(),
    });
    let replaced = backups.iter().filter(|old| backups.iter().any(|new| replaces(new, old)));
    let replaced: Vec<_> = replaced.map(|backup| backup.id.clone()).collect();
    backups.retain(|backup| !replaced.contains(&backup.id));
    match backups.len() {
        1 => backups[0].require_readable().map(|()| backups.remove(0)),
        0 => Err(Error::Refused(format!("no backup at {url} matches; it has:{all}"))),
        _ => Err(Error::Refused(format!(
            "{url} has backups with different histories, and a later one may be that of a drill; \
             choose one by its backup id (--backup-id, restore.backup_id):{all}"
        ))),
    }
}

impl Backup {
    /// The Raft addresses of its broker group, as far as they are known.
    async fn members(&self) -> Vec<String> {
        let newest = self.head.generations.last().filter(|_| self.head.members.is_empty());
        let Some(newest) = newest else { return self.head.members.clone() };
        let Ok(manifest) = read_manifest(&self.store, &newest.manifest_name()).await else {
            return Vec::new();
        };
        let membership = Membership::decode(manifest.snapshot.membership).unwrap_or_default();
        membership.nodes.into_iter().map(|node| node.raft_addr).collect()
    }

    /// Deletes all its objects. An interrupted deletion can be repeated.
    ///
    /// # Errors
    /// A broker group still writes to it, another backup needs it, or the store fails.
    pub async fn delete(self) -> Result<(), Error> {
        let id = self.id();

        // 1. Refuse while a broker group or another backup uses the objects.
        if self.is_live().await? {
            return Err(Error::Refused(format!("a broker group still writes to backup {id}")));
        }
        let others = list_in(&self.parent).await?;
        if let Some(other) = others.iter().find(|other| other.needs().any(|base| base == id)) {
            return Err(Error::Refused(format!(
                "backup {} needs the objects of {id} until its broker group has uploaded its own \
                 copy, or it is deleted itself; nothing was deleted",
                other.id
            )));
        }
        // A later backup may need this one, and only its head tells.
        let mut later = others
            .iter()
            .filter(|other| other.id != id && self.head.end.time < other.head.end.time);
        later.try_for_each(Backup::require_readable)?;

        // 2. Empty the head first, so that an interrupted deletion offers no restore point whose
        // objects are gone.
        let emptied = Head { generations: Vec::new(), bases: Vec::new(), ..self.head };
        self.store.put_message(HEAD, HEAD_KIND, &emptied).await?;

        // 3. Delete the head last, so that the backup is listed until nothing else is left.
        for dir in [MANIFESTS, STATE, LOG] {
            self.store.delete_where(dir, |_| true).await?;
        }
        self.store.delete(&[HEAD.to_owned()]).await
    }
}
