//! `wipeWritePerm` and `addWritePerm`: the write permission of all topics on one broker group.
//!
//! RocketMQ changes only the routes of one NameServer. Here the change is replicated, so it also
//! holds after a restart.

use futures::{StreamExt, TryStreamExt, stream};
use gateway_core::status::remoting::Rejection;
use proto::{
    Topic,
    acl::Actions,
    admin::{QueueConfig, TopicOptions, UpdateTopicRequest},
    queues::{self, can_read, can_write},
    users::Permission,
};

use super::topics::{has_moved_away, queue_configs, update_of};
use crate::call::{Call, Outcome, success};

/// Topics that are changed at a time.
const CONCURRENCY: usize = 32;

pub(crate) async fn wipe(call: &mut Call) -> Outcome {
    let count = update_all(call, "WipeWritePerm", |host| {
        can_write(host.allowed()).then(|| with_permission(host, false))
    });
    Ok(success().with("wipeTopicCount", count.await?))
}

/// Also opens the topics that our `wipeWritePerm` closed. A topic that was made read-only by itself
/// stays so, and one that has moved away stays closed.
pub(crate) async fn add(call: &mut Call) -> Outcome {
    let count = update_all(call, "AddWritePerm", |host| {
        let is_wiped = host.options.as_ref().is_some_and(TopicOptions::write_wiped);
        let mut request = if is_wiped { with_permission(host, true) } else { update_of(host) };
        let reopens = host.write_queues == 0 && host.last_write_queues > 0 && !has_moved_away(host);
        request.write_queues = reopens.then_some(host.last_write_queues);
        (is_wiped || request.write_queues.is_some()).then_some(request)
    });
    Ok(success().with("addTopicCount", count.await?))
}

fn with_permission(host: &QueueConfig, write: bool) -> UpdateTopicRequest {
    let mut request = update_of(host);
    request.permission = Some(queues::permission(can_read(host.allowed()), write).into());
    request.options.get_or_insert_default().write_wiped = Some(!write);
    request
}

/// Returns the number of the broker group's topics. Retry and dead-letter topics are left out: the
/// messages that it still delivers may move there.
async fn update_all(
    call: &mut Call,
    operation: &'static str,
    update: impl Fn(&QueueConfig) -> Option<UpdateTopicRequest>,
) -> Result<usize, Rejection> {
    call.authorize(operation, [Permission::cluster(Actions::UPDATE)])?;
    let broker: String = call.required("brokerName")?;
    if !call.server.leaders.groups(&call.caller).await?.iter().any(|group| group.as_str() == broker)
    {
        return Err(Rejection::invalid(format!("there is no broker {broker}")));
    }
    let mut hosts = queue_configs(call, "").await?;
    hosts.retain(|host| {
        host.broker_name == broker
            && !host.topic.parse::<Topic>().is_ok_and(|topic| queues::is_internal(&topic))
    });
    let server = call.server.clone();
    let mut updates = Vec::new();
    for request in hosts.iter().filter_map(update).collect::<Vec<_>>() {
        let request = super::request(call, request).await?;
        let admin = &server.admin;
        updates.push(async move {
            let error = admin.update_topic(request).await?.into_inner().error;
            error.map_or(Ok(()), |error| Err(Rejection::from(error)))
        });
    }
    stream::iter(updates).buffer_unordered(CONCURRENCY).try_collect::<()>().await?;
    Ok(hosts.len())
}
