//! The retry records of queue entries.

use super::{Queues, keys, keys::consume_queue::EntryKey, keys::retry::Retry};
use crate::machine::base::{Core, DigestHasher};
use crate::machine::catalog::Catalog;
use crate::store;

impl Queues {
    /// Stores the retry record of the entry that was just added at `place`.
    pub(crate) fn put_retry(
        &mut self,
        core: &mut Core,
        catalog: &mut Catalog,
        place: EntryKey,
        retry: Retry,
    ) {
        let head = catalog.topics.get_mut(place.0).head_mut(place.1).expect("it has the entry");
        head.digest = retry.fold(DigestHasher(head.digest)).0;
        keys::retry::put(&mut core.batch, place, &retry);
        self.retries.insert(place, retry);
    }

    /// Copies the retry record at `from`, if any, to the entry that was just added at `to`.
    pub(crate) fn copy_retry(
        &mut self,
        core: &mut Core,
        catalog: &mut Catalog,
        from: EntryKey,
        to: EntryKey,
    ) -> Result<(), store::Error> {
        if let Some(retry) = self.retry_at(catalog, from)? {
            self.put_retry(core, catalog, to, retry);
        }
        Ok(())
    }

    pub(crate) fn retry_at(
        &self,
        catalog: &Catalog,
        place: EntryKey,
    ) -> Result<Option<Retry>, store::Error> {
        if !Retry::may_be_in(catalog.topics.get(place.0).name()) {
            return Ok(None);
        }
        match self.retries.get(&place) {
            Some(retry) => Ok(Some(retry.clone())),
            None => keys::retry::get(&*self.kv, place),
        }
    }
}
