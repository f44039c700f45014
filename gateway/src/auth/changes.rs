//! Lets the holder of a login follow the changes of its user.

use std::{collections::BTreeMap, sync::Arc};

use proto::users::Record;

use super::UserStore;

impl UserStore {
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
        self.changed_since(generation).await;
    }
}
