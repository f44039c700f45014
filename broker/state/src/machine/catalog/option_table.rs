//! The options of all topics or all consumer groups, in memory and in the store.

use std::collections::BTreeMap;

use prost::Message;
use proto::admin::{GroupOptions, OtherHosts, TopicOptions};

use super::keys;
use crate::machine::base::DigestHasher;
use crate::store::{self, Batch, Kv};

pub(crate) type TopicTable = Table<TopicOptions, { store::prefix::TOPIC_OPTIONS }>;
pub(crate) type GroupTable = Table<GroupOptions, { store::prefix::GROUP_OPTIONS }>;
pub(crate) type HostsTable = Table<OtherHosts, { store::prefix::OTHER_HOSTS }>;

/// By topic or group id: the stored bytes, and their decoded form.
#[derive(Debug)]
pub struct Table<T, const PREFIX: u8>(BTreeMap<u32, (Vec<u8>, T)>);

impl<T: Message + Default, const PREFIX: u8> Table<T, PREFIX> {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut table = Self(BTreeMap::new());
        keys::options::load(kv, PREFIX, |id, bytes| table.insert(id, bytes))?;
        Ok(table)
    }

    pub fn get(&self, id: u32) -> Option<&T> {
        self.0.get(&id).map(|(_, options)| options)
    }

    pub fn by_id(&self) -> &BTreeMap<u32, (Vec<u8>, T)> {
        &self.0
    }

    pub(crate) fn put(&mut self, batch: &mut Batch, id: u32, bytes: &[u8]) {
        if bytes.is_empty() {
            return self.remove(batch, id);
        }
        keys::options::put(batch, PREFIX, id, bytes);
        self.insert(id, bytes);
    }

    pub(crate) fn remove(&mut self, batch: &mut Batch, id: u32) {
        if self.0.remove(&id).is_some() {
            keys::options::put(batch, PREFIX, id, &[]);
        }
    }

    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.0.iter().fold(fold, |fold, (id, (bytes, _))| fold.word((*id).into()).bytes(bytes))
    }

    fn insert(&mut self, id: u32, bytes: &[u8]) {
        self.0.insert(id, (bytes.to_vec(), T::decode(bytes).unwrap_or_default()));
    }
}
