//! Deletes dropped objects once no restore and no reader needs them, and orphans: uploads without a
//! record.

use std::collections::BTreeSet;

use proto::Timestamp;

use super::TierOps;
use crate::machine::tier::keys::{TierHeader, dropped_before};
use crate::machine::tier::{Dropped, ForgetObjects, ObjectId};
use crate::machine::{Command, State};
use crate::replica::{Error, error::store};
use crate::tier::TierError;
use crate::tier::name::{ObjectName, directory_name};
use crate::tier::readers::Reader;

/// Maximum drops handled per round.
const DROPS_PER_ROUND: usize = 256;

/// The result of a round of deletions.
pub(super) enum Deleted {
    /// More may be due.
    Some,
    NoneDue,
    /// Other broker groups still read all objects that are due.
    AllRead,
}

impl TierOps {
    /// No restore goes back before this time. A backup that is stuck keeps its last restore point.
    fn oldest_restorable(&self) -> Timestamp {
        let now = self.view.clock().retention_time();
        let config = &self.replica.effective_config().config.backup;
        let backed_up = self.replica.metrics.backup.get().and_then(|backup| backup.status.latest());

        let latest =
            if config.url.is_some() { now.min(backed_up.unwrap_or_default()) } else { now };
        latest.minus(self.replica.backup_keep())
    }

    /// The inherited directories in which this broker group may delete now.
    async fn adopted_directories(&self) -> Result<Vec<u64>, Error> {
        let header: TierHeader = self.view.read(|state| state.tier.header.clone());
        if header.adopted.is_none_or(|time| self.oldest_restorable().0 < time) {
            return Ok(Vec::new());
        }
        self.tier.check_sole_user(&header, self.view.now()).await?;
        Ok(header.inherited)
    }

    /// Deletes some of the objects that retention has dropped. An object stays for as long as a
    /// restore could need it, or a restored broker group reads it.
    pub(super) async fn delete_dropped(&self) -> Result<Deleted, Error> {
        let Some(own) = self.directory() else { return Ok(Deleted::NoneDue) };

        // 1. Look at the state alone, so that an idle round sends no request to the store.
        let is_none_due = self.due_drops(&[], 1)?.0.is_empty();
        if is_none_due {
            self.report_readers(Vec::new());
            return Ok(Deleted::NoneDue);
        }

        // 2. Check the store before trusting its list of readers, and spare their objects.
        self.tier.check_as_leader().await?;
        let header = self.view.read(|state| state.tier.header.clone());
        let keep = self.replica.backup_keep();
        let readers = self.tier.readers(&header, self.view.now(), keep).await?;
        let (drops, waited_for) = self.due_drops(&readers, DROPS_PER_ROUND)?;
        self.report_readers(waited_for);
        if drops.is_empty() {
            return Ok(Deleted::AllRead);
        }

        // 3. Delete only in this broker group's directories. If the adopted ones cannot be checked,
        // the sweep reports the error, and later deletes the objects that are only forgotten here.
        let mut directories = self.adopted_directories().await.unwrap_or_default();
        directories.push(own);
        for dropped in drops {
            self.delete_objects(dropped, &directories).await?;
        }

        Ok(Deleted::Some)
    }

    /// The oldest drops that no restore and no reader needs, and the readers that need others.
    fn due_drops(
        &self,
        readers: &[Reader],
        limit: usize,
    ) -> Result<(Vec<Dropped>, Vec<String>), Error> {
        let before = self.oldest_restorable();

        let mut waited_for = BTreeSet::new();
        let drops = self.view.read(|state| {
            dropped_before(&*state.store(), before, limit, |Dropped { end, .. }| {
                // Deleting a drop deletes all earlier objects of its topic, so none may have a
                // reader.
                let numbers = first_recorded(state, end)..end.number;
                let reader = readers.iter().find(|reader| reader.needs(end.topic, &numbers));
                waited_for.extend(reader.map(|reader| &reader.url));
                reader.is_none()
            })
        });

        let drops = drops.map_err(|error| store(&error))?;
        Ok((drops, waited_for.into_iter().cloned().collect()))
    }

    fn report_readers(&self, readers: Vec<String>) {
        let known = &mut self.tier.metrics.status().readers;
        for reader in readers.iter().filter(|reader| !known.contains(reader)) {
            tracing::info!(
                reader,
                "dropped objects are kept, because a restored broker group reads them"
            );
        }
        *known = readers;
    }

    /// Deletes as many objects of a drop as one command can forget. Those outside `directories`
    /// are only forgotten.
    async fn delete_objects(&self, dropped: Dropped, directories: &[u64]) -> Result<(), Error> {
        let end = dropped.end;
        let mut names = Vec::new();
        let below = self.view.read(|state| {
            let first = first_recorded(state, end);
            let below = end.number.min(first + ForgetObjects::MAX_OBJECTS);
            for number in first..below {
                let object = state.tier.object(end.topic, number).map_err(|error| store(&error))?;
                if directories.contains(&object.record.directory) {
                    names.push(ObjectName::of(&object).to_string());
                }
            }
            Ok::<_, Error>(below)
        })?;

        // The records go last, so that the next round repeats a deletion that was interrupted.
        self.tier.store.delete(&names).await.map_err(TierError::from)?;
        self.commit(Command::ForgetObjects(ForgetObjects { dropped, below })).await.map(drop)
    }

    /// Deletes the orphans in the directories that this broker group owns.
    pub(super) async fn sweep(&self, own: u64) -> Result<(), Error> {
        self.sweep_directory(own, may_be_committed).await?;
        for directory in self.adopted_directories().await? {
            self.sweep_directory(directory, |_, _| false).await?;
        }
        Ok(())
    }

    async fn sweep_directory(
        &self,
        directory: u64,
        may_be_committed: fn(&State, ObjectName) -> bool,
    ) -> Result<(), TierError> {
        let view = self.view.clone();
        let store = self.tier.store.clone();
        let directory = directory_name(directory);

        // Both conditions are read under one lock, or a commit could fall between them.
        let is_orphan = move |name: &str| {
            ObjectName::parse(name).is_some_and(|name| {
                view.read(|state| !may_be_committed(state, name) && !is_recorded(state, name))
            })
        };

        store.delete_where(&directory, is_orphan.clone()).await?;
        Ok(gateway_core::run_blocking(move || store.delete_interrupted(&directory, is_orphan))
            .await?)
    }
}

/// The number of the first object that still has a record, in the topic of a drop that ends at
/// `end`.
fn first_recorded(state: &State, end: ObjectId) -> u64 {
    state.tier.topics.get(&end.topic).map_or(end.number, |topic| topic.forgotten)
}

/// Whether a later entry could still record the object. Needs no clock, and holds on a deposed
/// leader too.
fn may_be_committed(state: &State, ObjectName { id, term, .. }: ObjectName) -> bool {
    let topics = &state.catalog.topics;
    state.applied().is_none_or(|applied| applied.term.0 <= term)
        && (topics.next_id() <= id.topic || topics.find_id(id.topic).is_some())
        && state.tier.cold(id.topic).end <= id.number
}

/// An unreadable record counts as a match.
fn is_recorded(state: &State, name: ObjectName) -> bool {
    let id = name.id;
    let Some(topic) = state.tier.topics.get(&id.topic) else { return false };
    if !(topic.forgotten..topic.next).contains(&id.number) {
        return false;
    }

    // An upload that was replaced has the number of the recorded object, but another name.
    let recorded = state.tier.object(id.topic, id.number).ok();
    recorded.is_none_or(|object| ObjectName::of(&object) == name)
}
