//! The users known to an access point: for each, the newest record from any broker group of its
//! cluster.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use hmac::{Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use proto::{BrokerName, acl::Rule, users::Record};
use sha1::Sha1;
use tokio::sync::watch;

/// A record, prepared for checks.
#[derive(Debug)]
pub(super) struct User {
    pub(super) record: Arc<Record>,
    pub(super) key: Hmac<Sha1>,
    /// Changes with the secret key.
    pub(super) key_id: u64,
    pub(super) rules: Vec<Rule>,
}

impl User {
    fn new(record: Arc<Record>) -> Self {
        let account = record.account.as_ref();
        let secret = account.and_then(|account| account.secret.as_ref());
        let key = Hmac::<Sha1>::new_from_slice(secret.map_or("", |secret| &secret.key).as_bytes())
            .expect("HMAC takes keys of any length");
        let id = key.clone().chain_update("key id of ").chain_update(&record.name).finalize();
        let key_id = u64::from_be_bytes(*id.into_bytes().first_chunk().expect("20 bytes"));
        // A policy that this release cannot read may be a denial, so the user gets none.
        let rules = account.iter().flat_map(|account| &account.policies).map(Rule::parse);
        let rules = rules.collect::<Result<_, _>>().unwrap_or_default();
        Self { record, key, key_id, rules }
    }

    fn rank(&self) -> (u64, u64) {
        (self.record.version, self.key_id)
    }
}

type ByName = HashMap<Arc<str>, Arc<User>>;

/// A snapshot of all users.
#[derive(Debug, Default)]
pub(super) struct Table {
    pub(super) clusters: BTreeMap<Arc<str>, ByName>,
    /// A counter that increases with every change.
    pub(super) generation: u64,
    /// Whether any records came from a leader, and not only from a replica that may be behind.
    pub(super) confirmed: bool,
}

/// The leader of a broker group, or for `None` this node's own replica.
type Source = Option<BrokerName>;

/// The users of all broker groups, merged per cluster.
#[derive(Debug, Default)]
pub struct UserStore {
    sources: Mutex<HashMap<Source, (Arc<str>, ByName)>>,
    pub(super) table: watch::Sender<Table>,
}

impl UserStore {
    /// Takes a standby's records in place of those of its leader, which is out of reach.
    pub fn confirm(&self, group: &BrokerName, cluster: &str, records: Vec<Arc<Record>>) {
        self.put(Some(group.clone()), cluster, records, true);
    }

    /// Sets the records of this node's own replica.
    pub fn set_own(&self, cluster: &str, records: Vec<Arc<Record>>) {
        self.put(None, cluster, records, true);
    }

    /// Sets the records of a broker group. Unless `complete`, `records` holds only the changed
    /// ones.
    pub(crate) fn put(
        &self,
        source: Source,
        cluster: &str,
        records: Vec<Arc<Record>>,
        complete: bool,
    ) {
        let mut sources = self.sources.lock();
        let (known_cluster, users) = sources.entry(source).or_default();
        *known_cluster = cluster.into();
        let mut before = if complete { std::mem::take(users) } else { ByName::new() };
        for record in records {
            let same =
                before.remove_entry(record.name.as_str()).filter(|(_, user)| user.record == record);
            let (name, user) =
                same.unwrap_or_else(|| (record.name.as_str().into(), Arc::new(User::new(record))));
            users.insert(name, user);
        }
        let mut table =
            Table { generation: self.table.borrow().generation + 1, ..Table::default() };
        for (source, (cluster, users)) in sources.iter().filter(|(_, (_, users))| !users.is_empty())
        {
            table.confirmed |= source.is_some();
            let merged = table.clusters.entry(Arc::clone(cluster)).or_default();
            for (name, user) in users {
                if merged.get(name).is_none_or(|other| other.rank() < user.rank()) {
                    merged.insert(Arc::clone(name), Arc::clone(user));
                }
            }
        }
        self.table.send_replace(table);
    }

    /// Whether the records of this broker group have arrived.
    pub fn has_synced(&self, group: &BrokerName) -> bool {
        self.sources.lock().contains_key(&Some(group.clone()))
    }

    /// The newest record of every user of a cluster, deleted ones included.
    pub fn records(&self, cluster: &str) -> Vec<Arc<Record>> {
        let table = self.table.borrow();
        let users = table.clusters.get(cluster).into_iter().flat_map(HashMap::values);
        users.map(|user| Arc::clone(&user.record)).collect()
    }

    /// The newest record of one user.
    pub fn record(&self, cluster: &str, name: &str) -> Option<Arc<Record>> {
        Some(Arc::clone(&self.table.borrow().clusters.get(cluster)?.get(name)?.record))
    }

    /// Whether no user is known yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.table.borrow().clusters.is_empty()
    }

    /// The newest record of this user in each cluster that has one, even of its deletion.
    pub fn records_of(&self, name: &str) -> BTreeMap<Arc<str>, Arc<Record>> {
        let table = self.table.borrow();
        let found = table.clusters.iter().filter_map(|(cluster, users)| {
            Some((Arc::clone(cluster), Arc::clone(&users.get(name)?.record)))
        });
        found.collect()
    }

    /// Returns once [`Self::generation`] is no longer `generation`.
    pub async fn until_changed(&self, generation: u64) {
        // Cannot fail: `self` holds the sender.
        let _ = self.table.subscribe().wait_for(|table| table.generation != generation).await;
    }

    /// A counter that increases with every change.
    pub fn generation(&self) -> u64 {
        self.table.borrow().generation
    }
}
