//! Copies consumer groups and quotas to broker groups that are about to host a topic. Its consumers
//! must find the same settings there as in the other groups.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use proto::{
    BrokerName,
    admin::{ChangeRequest, Error, ListSpecsRequest, Quota, change_request::Change},
    spec::{Catalog, StoredGroup},
};

use super::write::Write;
use crate::{
    Caller,
    admin::{AdminFanout, fanout::caller, merge},
};

/// Maximum concurrent writes to one broker group.
const CONCURRENCY: usize = 32;

impl AdminFanout {
    /// `from` includes `to`; those of the others that fail are left out. See `SpecParts` for
    /// `is_copy`.
    pub(super) async fn copy_shared_settings(
        &self,
        caller: &Caller,
        from: &[BrokerName],
        to: &[BrokerName],
        is_copy: bool,
    ) -> Result<(), Error> {
        if to.is_empty() || from.len() < 2 || self.have_equal_stamps(caller, from).await {
            return Ok(());
        }
        let request = ListSpecsRequest { all_groups: true, ..Default::default() };
        let catalogs = self.catalogs(caller, from, &request).await;
        let mut merged = Catalog::default();
        catalogs.iter().flat_map(|(_, catalog)| catalog).for_each(|catalog| merged.merge(catalog));
        for (broker, catalog) in catalogs.into_iter().filter(|(name, _)| to.contains(name)) {
            let catalog = catalog?;
            let mut writes = Vec::new();
            for (name, group) in &merged.groups {
                let defaults = StoredGroup::new(name);
                let mut parts =
                    group.parts_newer_than(catalog.groups.get(name).unwrap_or(&defaults));
                parts.is_copy = is_copy;
                if !parts.is_empty() {
                    writes.push(Write { broker: broker.clone(), is_new: false, parts });
                }
            }
            let writes: Vec<_> =
                writes.iter().map(|write| self.write(caller, write, false)).collect();
            stream::iter(writes).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        }
        self.copy_quotas(caller, from, to).await
    }

    async fn have_equal_stamps(&self, caller: &Caller, groups: &[BrokerName]) -> bool {
        let catalogs = self.catalogs(caller, groups, &ListSpecsRequest::default()).await;
        let stamps: BTreeSet<_> =
            catalogs.into_iter().map(|(_, catalog)| catalog.ok()?.groups_stamp).collect();
        stamps.len() == 1 && !stamps.contains(&None)
    }

    async fn copy_quotas(
        &self,
        caller: &Caller,
        from: &[BrokerName],
        to: &[BrokerName],
    ) -> Result<(), Error> {
        let lists = self.stored_quotas(caller, from).await.into_iter();
        let lists: Vec<_> = lists.map(|(name, list)| (name, list.unwrap_or_default())).collect();
        let all = merge::quotas(lists.iter().flat_map(|(_, quotas)| quotas).cloned());
        for (broker, here) in lists.iter().filter(|(name, _)| to.contains(name)) {
            let put = |quota: &Quota| {
                let change = Some(Change::PutQuota(quota.clone()));
                self.change_at(caller, broker, ChangeRequest { change })
            };
            let puts: Vec<_> = all.iter().filter(|quota| is_newer(quota, here)).map(put).collect();
            stream::iter(puts).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
        }
        Ok(())
    }

    /// Gives a broker group the consumer group settings and quotas that are newer in the others.
    ///
    /// # Errors
    /// A broker group failed.
    pub fn copy_settings_to(
        &self,
        to: tonic::Request<BrokerName>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let caller = caller(&to);
            let groups = self.groups(&caller).await?;
            let to = std::slice::from_ref(to.get_ref());
            self.copy_shared_settings(&caller, &groups, to, true).await
        })
    }
}

fn is_newer(quota: &Quota, here: &[Quota]) -> bool {
    let known = here.iter().find(|known| known.kind == quota.kind && known.name == quota.name);
    let is_lifted = quota.messages_per_second == 0 && quota.bytes_per_second == 0;
    known.map_or(!is_lifted && quota.version > 0, |known| quota.version > known.version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_quota_is_copied() {
        let quota = |name: &str, version| Quota {
            name: name.into(),
            version,
            messages_per_second: 1,
            ..Default::default()
        };
        let here = [quota("y", 3)];
        let all = [quota("x", 3), quota("y", 3), quota("y", 4)];
        assert_eq!(all.map(|quota| is_newer(&quota, &here)), [true, false, true]);
    }
}
