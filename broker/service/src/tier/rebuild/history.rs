//! Finds the directories in which a broker name has objects, and chooses among them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::TryStreamExt;
use proto::{Timestamp, clock::wall_now};
use raftmq_backup::{Error, Store, format_time};

use crate::machine::tier::ObjectId;
use crate::tier::name::{ObjectName, directory_name, parse_directory};
use crate::tier::owner::{self, Owner};

/// How much longer than its interval a leader may take to rewrite `OWNER`.
const WRITE_ALLOWANCE: Duration = Duration::from_secs(3);

/// The objects of one broker group.
#[derive(Debug)]
pub struct History {
    /// Those that it inherited, oldest first, and then its own.
    pub(crate) directories: Vec<u64>,
    /// When it last wrote `OWNER`; `None` if that is missing or corrupt.
    last_seen: Option<Timestamp>,
    /// See [`Owner::dropped`].
    dropped: BTreeMap<u32, u64>,
}

impl std::fmt::Display for History {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", directory_name(self.own()))?;
        match self.last_seen {
            Some(time) => write!(f, " (in use until {})", format_time(time))?,
            None => write!(f, " (without OWNER)")?,
        }
        match &self.directories[..] {
            [.., before, _] => write!(f, ", restored from {}", directory_name(*before)),
            _ => Ok(()),
        }
    }
}

impl History {
    fn own(&self) -> u64 {
        *self.directories.last().expect("it has its own")
    }

    /// Whether the object's messages had expired, or its topic was deleted.
    pub(super) fn has_dropped(&self, id: ObjectId) -> bool {
        self.dropped.get(&id.topic.0).is_some_and(|first| id.number < *first)
    }

    /// Whether its broker group still runs. Waits until its next write is overdue.
    pub(crate) async fn is_live(&self, store: &Store) -> Result<bool, Error> {
        let Some(time) = self.last_seen else { return Ok(false) };
        let age = wall_now().since(time);
        tokio::time::sleep((owner::INTERVAL + WRITE_ALLOWANCE).saturating_sub(age)).await;
        Ok(owner::read(store, self.own()).await?.time_ms != time.0)
    }
}

/// The histories below the prefix of a broker name, oldest first. One whose objects a restored
/// broker group has adopted is a part of that one's.
pub async fn list(store: &Store) -> Result<Vec<History>, Error> {
    let mut owners: BTreeMap<u64, Option<Owner>> = BTreeMap::new();
    let mut with_objects = Vec::new();
    for name in store.directories().await? {
        let Some(directory) = parse_directory(&name) else { continue };
        let is_object =
            |(name, _): &(String, u64)| std::future::ready(ObjectName::parse(name).is_some());
        let mut files = store.list(&name).try_filter(is_object);
        let has_objects = files.try_next().await?.is_some();
        let owner = match owner::read(store, directory).await {
            Ok(owner) => Some(owner),
            // Some stores keep a directory that was emptied.
            Err(Error::Unconfirmed { .. }) if !has_objects => None,
            Err(error) if error.is_damage() => None,
            Err(error) => return Err(error),
        };
        owners.insert(directory, owner);
        with_objects.extend(has_objects.then_some(directory));
    }
    let adopted: Vec<u64> = owners
        .values()
        .flatten()
        .filter(|owner| owner.adopted)
        .flat_map(Owner::inherited)
        .collect();
    let mut histories = Vec::new();
    for (directory, owner) in owners.iter().filter(|(directory, _)| !adopted.contains(directory)) {
        let mut directories: Vec<_> = owner.iter().flat_map(Owner::inherited).collect();
        let has_adopted = owner.as_ref().is_some_and(|owner| owner.adopted)
            && directories.iter().any(|directory| with_objects.contains(directory));
        if has_adopted || with_objects.contains(directory) {
            directories.push(*directory);
            let last_seen = owner.as_ref().map(|owner| Timestamp(owner.time_ms));
            let dropped = owner.as_ref().map(|owner| owner.dropped.clone()).unwrap_or_default();
            histories.push(History { directories, last_seen, dropped });
        }
    }
    histories.sort_by_key(|history| history.last_seen);
    Ok(histories)
}

/// The history whose directory has this name, or else the only one. The newest is never assumed: it
/// may be that of a drill.
pub(crate) async fn choose(store: &Store, name: Option<&str>) -> Result<History, Error> {
    let mut histories = list(store).await?;
    let url = store.url("");
    let all = describe(&histories);
    histories.retain(|history| name.is_none_or(|name| name == directory_name(history.own())));
    match histories.len() {
        1 => Ok(histories.remove(0)),
        0 if all.is_empty() => Err(Error::Refused(format!("there is no tiered object at {url}"))),
        0 => Err(Error::Refused(format!("no directory at {url} has that name; it has:{all}"))),
        _ => Err(Error::Refused(format!(
            "{url} has the objects of several broker groups, and a later one may be a drill; choose \
             one by its directory (--backup-id, restore.backup_id):{all}"
        ))),
    }
}

/// Each on a line of its own.
pub fn describe(histories: &[History]) -> String {
    histories.iter().fold(String::new(), |all, history| format!("{all}\n  {history}"))
}
