//! A consumer group's progress in its queues.

use std::collections::BTreeSet;

use minijinja::{Value, context};
use proto::{
    acl::Actions,
    admin::{GroupProgressRequest, QueueProgress},
    users::Permission,
};

use crate::api::Api;

/// Messages that the group has yet to finish, those in flight included.
pub(super) fn lag(queue: &QueueProgress) -> u64 {
    queue.ready + queue.lasting
}

/// For a row of a table. `None` without the permission, and once a call for this page has failed:
/// a broker group without a leader would make every row wait.
pub(super) async fn progress(api: &Api, group: &str) -> Option<Vec<QueueProgress>> {
    if !api.is_complete() || !api.may(&Permission::group(group, Actions::GET)) {
        return None;
    }
    let request = GroupProgressRequest { group: group.to_owned(), topic: String::new() };
    let response = api.call(request).await.map_err(|problem| api.report(problem));
    Some(response.ok()?.queues)
}

pub(super) fn totals(queues: &[QueueProgress]) -> Value {
    let topics: BTreeSet<&str> = queues.iter().map(|queue| &*queue.topic).collect();
    context! {
        lag => queues.iter().map(lag).sum::<u64>(),
        in_flight => queues.iter().map(|queue| queue.lasting).sum::<u64>(),
        topics => topics.into_iter().collect::<Value>(),
    }
}
