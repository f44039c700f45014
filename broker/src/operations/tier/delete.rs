//! Deletes dropped objects once no restore needs them, and orphans: uploads without a record.

use proto::Timestamp;
use proto::clock::millis;

use super::TierOps;
use crate::machine::tier::keys::{TierHeader, dropped_before};
use crate::machine::tier::{Dropped, ForgetObjects};
use crate::machine::{Command, State};
use crate::replica::{Error, error::store};
use crate::tier::TierError;
use crate::tier::name::{ObjectName, directory_name};

/// Maximum drops handled per round.
const DROPS_PER_ROUND: usize = 256;

impl TierOps {
    /// No restore goes back before this time. A backup that is stuck keeps its last restore point.
    fn oldest_restorable(&self) -> Timestamp {
        let (now, config) =
            (self.view.clock().retention_time(), &self.replica.settings.book.config.backup);
        let backed_up = self.replica.metrics.backup.get().and_then(|it| it.status.latest());
        let latest =
            if config.url.is_some() { now.min(backed_up.unwrap_or_default()) } else { now };
        Timestamp(latest.0.saturating_sub(millis(config.keep)))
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

    /// Returns whether more may be due.
    pub(super) async fn delete_dropped(&self) -> Result<bool, Error> {
        let Some(own) = self.directory() else { return Ok(false) };
        let before = self.oldest_restorable();
        let drops =
            self.view.read(|state| dropped_before(&*state.store(), before, DROPS_PER_ROUND));
        let drops = drops.map_err(|error| store(&error))?;
        if drops.is_empty() {
            return Ok(false);
        }
        self.tier.check_as_leader().await?;
        // The sweep reports the error, and later deletes the objects that are only forgotten here.
        let mut directories = self.adopted_directories().await.unwrap_or_default();
        directories.push(own);
        for dropped in drops {
            self.delete_some(dropped, &directories).await?;
        }
        Ok(true)
    }

    async fn delete_some(&self, dropped: Dropped, directories: &[u64]) -> Result<(), Error> {
        let (end, mut names) = (dropped.end, Vec::new());
        let below = self.view.read(|state| {
            let first = state.tier.topics.get(&end.topic).map_or(end.number, |it| it.forgotten);
            let below = end.number.min(first + ForgetObjects::MAX_OBJECTS);
            for number in first..below {
                let object = state.tier.object(end.topic, number).map_err(|error| store(&error))?;
                if directories.contains(&object.record.directory) {
                    names.push(ObjectName::of(&object).to_string());
                }
            }
            Ok::<_, Error>(below)
        })?;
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
        let (view, store, directory) =
            (self.view.clone(), self.tier.store.clone(), directory_name(directory));
        let is_orphan = move |name: &str| {
            ObjectName::parse(name).is_some_and(|name| {
                view.read(|it| !may_be_committed(it, name) && !is_recorded(it, name))
            })
        };
        store.delete_where(&directory, is_orphan.clone()).await?;
        Ok(gateway::run_blocking(move || store.delete_interrupted(&directory, is_orphan)).await?)
    }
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
    let (tier, id) = (&state.tier, name.id);
    tier.topics.get(&id.topic).is_some_and(|it| (it.forgotten..it.next).contains(&id.number))
        && tier.object(id.topic, id.number).ok().is_none_or(|it| ObjectName::of(&it) == name)
}
