//! Finds the topics, consumer groups and quotas on which the broker groups disagree.

use std::collections::BTreeMap;

use proto::{
    BrokerName, Topic,
    acl::Actions,
    admin::{Error, Lagging, LimitedKind, Quota},
    queues::is_internal,
    spec::{Catalog, StoredGroup, StoredTopic},
    users::Permission,
};

use super::leftovers::keepers;
use crate::{
    Caller,
    admin::{AdminFanout, merge, merge::Responses},
};

type Catalogs = [(BrokerName, Catalog)];

impl AdminFanout {
    /// `merged` has the newest parts of `catalogs`.
    pub(super) async fn lagging(
        &self,
        caller: &Caller,
        catalogs: &Catalogs,
        merged: &Catalog,
    ) -> Result<Vec<Lagging>, Error> {
        let mut all = Vec::new();
        for (name, topic) in &merged.topics {
            let brokers = brokers_where(catalogs, |broker, own| lacks_topic(broker, own, topic));
            let mut lagging = item(LimitedKind::Topic, name, brokers);

            // The removal of a topic from one broker group leaves a tombstone too.
            if !lagging.broker_names.is_empty() {
                lagging.kept_on = keepers(catalogs, LimitedKind::Topic, name);
            }
            all.push(lagging);
        }
        for (name, group) in &merged.groups {
            let brokers = brokers_where(catalogs, |_, own| lacks_settings(own, name, group));
            let mut lagging = item(LimitedKind::Group, name, brokers);
            lagging.kept_on = keepers(catalogs, LimitedKind::Group, name);
            all.push(lagging);
        }

        if caller.may(&Permission::cluster(Actions::GET)) {
            let groups: Vec<_> = catalogs.iter().map(|(broker, _)| broker.clone()).collect();
            let lists = Responses::of(self.stored_quotas(caller, &groups).await, |_| None);
            lists.error().map_or(Ok(()), Err)?;
            all.extend(lagging_quotas(catalogs, merged, &lists.succeeded));
        }

        all.retain(|item| !item.broker_names.is_empty() || !item.kept_on.is_empty());
        Ok(all)
    }
}

fn item(kind: LimitedKind, name: &str, broker_names: Vec<String>) -> Lagging {
    let mut item = Lagging { kind: kind.into(), ..Default::default() };
    name.clone_into(&mut item.name);
    item.broker_names = broker_names;
    item
}

fn brokers_where(catalogs: &Catalogs, lags: impl Fn(&BrokerName, &Catalog) -> bool) -> Vec<String> {
    let lagging = catalogs.iter().filter(|(broker, own)| lags(broker, own));
    lagging.map(|(broker, _)| broker.to_string()).collect()
}

/// A host without writable queues may be in the middle of its removal.
fn lacks_topic(broker: &BrokerName, own: &Catalog, newest: &StoredTopic) -> bool {
    let mut hosts = newest.info.placement.iter();

    !own.topics.contains_key(newest.name())
        && hosts.any(|host| host.broker_name == broker.as_str() && host.queues > 0)
        && newest.name().parse::<Topic>().is_ok_and(|topic| !is_internal(&topic))
}

/// A consumer group that was created on use has no version, and exists only where it was used.
fn lacks_settings(own: &Catalog, name: &str, newest: &StoredGroup) -> bool {
    own.groups.get(name).map_or(newest.version() > 0, |known| {
        known.spec() != newest.spec() && !newest.parts_newer_than(known).is_empty()
    })
}

/// `lists` has the quotas of each of `catalogs`.
fn lagging_quotas(catalogs: &Catalogs, merged: &Catalog, lists: &[Vec<Quota>]) -> Vec<Lagging> {
    let limits = |quota: &Quota| (quota.messages_per_second, quota.bytes_per_second);
    let mut stored = BTreeMap::new();
    for ((broker, _), list) in catalogs.iter().zip(lists) {
        for quota in list {
            stored.insert((broker.clone(), quota.kind, quota.name.clone()), limits(quota));
        }
    }

    let mut all = Vec::new();
    for newest in merge::quotas(lists.iter().flatten().cloned()) {
        // The removal of a topic from one broker group takes its quota along.
        let is_of_topic =
            newest.kind() == LimitedKind::Topic && merged.topics.contains_key(&newest.name);
        let brokers = brokers_where(catalogs, |broker, own| {
            let key = (broker.clone(), newest.kind, newest.name.clone());
            let differs = stored.get(&key).copied().unwrap_or_default() != limits(&newest);
            differs && (!is_of_topic || own.topics.contains_key(&newest.name))
        });

        let mut lagging = item(newest.kind(), &newest.name, brokers);
        lagging.is_quota = true;
        all.push(lagging);
    }
    all
}
