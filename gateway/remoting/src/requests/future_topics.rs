//! The topics that `auto_create_topics` will create.
//!
//! A request for a route does not say whether a consumer, a producer or a tool asks, and a consumer
//! without a route reaches no broker. So such a topic has a route already. It is created by its first
//! send, or by the heartbeat of its first consumer.

use std::time::{Duration, Instant};

use gateway_core::{
    Caller,
    status::{Refusal, remoting::Rejection},
};
use proto::{BrokerName, Topic, classic::request::Operation, queues::is_internal};
use tokio::time::timeout;
use tracing::debug;

use crate::{call::Call, leaders::Leaders};

/// How long a heartbeat waits for the creation of its topics. The next one goes on with the rest.
const CREATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The broker group that would create a missing topic, and its number of queues.
pub(super) async fn placement(
    leaders: &Leaders,
    caller: &Caller,
    topic: &Topic,
) -> Option<(BrokerName, u32)> {
    let first = leaders.groups(caller).await.ok()?.swap_remove(0);
    if is_internal(topic) || !leaders.is_available(&first) {
        return None;
    }

    let described = leaders.call(caller, &first, Operation::Describe(topic.to_string())).await;
    let queues = described.ok()?.future_queues;
    (queues > 0).then_some((first, queues))
}

/// Creates the topics of a heartbeat that has been authorized.
pub(super) async fn create_subscribed(call: &Call) {
    let leaders = &call.server.leaders;
    let mut missing = call.server.clients.topics(call.connection.id, None);
    missing.retain(|topic| leaders.view().topic(topic).is_none());
    if missing.is_empty() {
        return;
    }

    let caller = Caller::this_node(Instant::now() + CREATION_TIMEOUT);
    let create_all = async {
        for topic in &missing {
            if let Err(rejection) = create(leaders, &caller, topic).await {
                debug!(%topic, ?rejection, "failed to create a subscribed topic");
            }
        }
    };
    // The consumer's other topics need this heartbeat, so it succeeds either way.
    let _ = timeout(CREATION_TIMEOUT, Box::pin(create_all)).await;
}

async fn create(leaders: &Leaders, caller: &Caller, topic: &Topic) -> Result<(), Rejection> {
    let Some((group, _)) = placement(leaders, caller, topic).await else { return Ok(()) };

    // Another broker group may have it, which this node has not heard of yet.
    match leaders.find_topic(caller, topic).await {
        Err(Refusal::TopicNotFound(_)) => {
            leaders.call(caller, &group, Operation::CreateFutureTopic(topic.to_string())).await?;
            Ok(())
        }
        found => Ok(found.map(drop)?),
    }
}
