//! The replicated users and their policies. The state stores them; the gateway evaluates them.

use std::{collections::BTreeMap, sync::Arc};

use prost::Message;
use proto::users::Record;

use crate::{
    engine::{
        state::hasher::DigestHasher,
        store::{self, Kv},
    },
    users::keys,
};

#[derive(Debug, Default)]
pub(crate) struct Users {
    pub(super) by_name: BTreeMap<String, Arc<Record>>,
    /// Total encoded size of all records.
    pub(super) bytes: usize,
}

impl Users {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let records = keys::load(kv)?;
        let bytes = records.iter().map(Message::encoded_len).sum();
        let by_name = records.into_iter().map(|record| (record.name.clone(), Arc::new(record)));
        Ok(Self { by_name: by_name.collect(), bytes })
    }

    /// Omits the secret keys, because a digest is visible to more users than a key is.
    pub(crate) fn fold(&self, fold: DigestHasher) -> DigestHasher {
        self.by_name.values().fold(fold, |fold, record| {
            let mut record = Record::clone(record);
            if let Some(account) = &mut record.account {
                account.secret = None;
            }
            fold.bytes(&record.encode_to_vec())
        })
    }
}
