//! The subscriptions of consumer groups, across all broker groups.

use std::collections::{BTreeMap, btree_map::Entry};

use proto::admin::{Error, GroupSubscription, ListSubscriptionsRequest, ListSubscriptionsResponse};

use super::{AdminFanout, calls, fanout::rejected, merge::Responses};
use crate::Caller;

impl AdminFanout {
    pub(super) async fn subscriptions(
        &self,
        caller: &Caller,
        request: ListSubscriptionsRequest,
    ) -> Result<ListSubscriptionsResponse, Error> {
        if request.topic.is_empty() && request.group.is_empty() {
            return Err(rejected("name a topic or a consumer group".to_owned()));
        }
        let groups = self.groups(caller).await?;
        let parts = self.call_each::<calls::ListSubscriptions>(caller, groups, request).await;
        let parts = Responses::of(parts, |part| part.error.take());

        Ok(ListSubscriptionsResponse {
            error: parts.error(),
            subscriptions: merge(parts.succeeded.into_iter().flat_map(|part| part.subscriptions)),
        })
    }
}

/// One entry for each consumer group and topic, with each member once.
fn merge(subscriptions: impl Iterator<Item = GroupSubscription>) -> Vec<GroupSubscription> {
    let mut merged = BTreeMap::new();
    for subscription in subscriptions {
        match merged.entry((subscription.group.clone(), subscription.topic.clone())) {
            Entry::Vacant(entry) => {
                entry.insert(subscription);
            }
            Entry::Occupied(mut entry) => {
                let known = entry.get_mut();
                known.has_conflict |= subscription.has_conflict;
                known.is_lite |= subscription.is_lite;
                known.members.extend(subscription.members);
                known.members.sort_by(|a, b| a.client_id.cmp(&b.client_id));
                known.members.dedup_by(|a, b| a.client_id == b.client_id);
            }
        }
    }
    merged.into_values().collect()
}
