//! The first and next offsets of all queues of a topic, including its lite topics.

use proto::{
    BrokerName, Topic,
    admin::{DescribeTopicResponse, ListLiteTopicsRequest, QueueInfo},
    v2::MessageType,
};

use super::lookup::{describe_partly, has_type};
use crate::{admin::session::Session, failure::Failure};

/// The queues on all broker groups, or on `broker` alone. Then the others may be down.
pub(crate) async fn list(
    session: &Session,
    topic: &Topic,
    broker: Option<&BrokerName>,
) -> Result<Vec<QueueInfo>, Failure> {
    let described = describe_partly(session, topic).await?;
    of_description(session, topic, broker, described).await
}

/// Like [`list`], for a topic that is already described.
pub(super) async fn of_description(
    session: &Session,
    topic: &Topic,
    broker: Option<&BrokerName>,
    described: DescribeTopicResponse,
) -> Result<Vec<QueueInfo>, Failure> {
    let mut queues = described.queues;
    queues.retain(|queue| broker.is_none_or(|name| queue.broker_name == name.as_str()));
    if broker.is_none() || queues.is_empty() {
        Failure::of(described.error)?;
    }

    let is_lite = described.topic.is_some_and(|info| has_type(&info, MessageType::Lite));
    if is_lite && !queues.is_empty() {
        queues.extend(lite_topics(session, topic, broker).await?);
    }
    Ok(queues)
}

async fn lite_topics(
    session: &Session,
    topic: &Topic,
    broker: Option<&BrokerName>,
) -> Result<Vec<QueueInfo>, Failure> {
    let mut session = session.clone();
    session.scope.broker = broker.cloned();

    let mut queues = Vec::new();
    let mut request = ListLiteTopicsRequest { topic: topic.to_string(), ..Default::default() };
    loop {
        let page = session.call(request.clone()).await?;

        let last = page.lite_topics.last().filter(|_| page.truncated).map(|lite| lite.name.clone());
        queues.extend(page.lite_topics.into_iter().map(|lite| QueueInfo {
            broker_name: lite.broker_name,
            queue_id: lite.queue_id,
            min_offset: lite.min_offset,
            max_offset: lite.max_offset,
        }));

        let Some(last) = last else { break };
        request.after = last;
    }

    Ok(queues)
}

/// The number of messages that the queues retain.
pub(super) fn messages(queues: &[QueueInfo]) -> u64 {
    queues.iter().map(|queue| queue.max_offset.saturating_sub(queue.min_offset)).sum()
}
