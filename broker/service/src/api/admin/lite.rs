//! The admin RPCs for attributes and lite topics.

use proto::admin::{
    self, LimitedKind, ListAttributesRequest, ListLiteTopicsRequest, ListLiteTopicsResponse,
    LiteTopicInfo,
};
use proto::limits::LITE_TOPICS_LISTED;
use proto::lite::AllGroupAttributes;
use proto::lite::LiteTopic;
use proto::{ClientId, ConsumerGroup, Topic};

use super::local::deadline;
use crate::machine::{AttributeRecord, Attributes, LiteTopicStats};
use crate::operations::Broker;
use crate::replica::Error;

pub(super) async fn list_attributes(
    broker: &Broker,
    request: ListAttributesRequest,
) -> Result<Vec<admin::Attributes>, Error> {
    broker.replica.catch_up(deadline()).await?;

    let view = broker.view();
    let (topics, groups) = match request.kind() {
        LimitedKind::Unspecified => (view.topic_names(), view.group_names()),
        LimitedKind::Topic => (Vec::from_iter(request.name.parse().ok()), Vec::new()),
        LimitedKind::Group => (Vec::new(), Vec::from_iter(request.name.parse().ok())),
        LimitedKind::Client | LimitedKind::User => return Ok(Vec::new()),
    };

    let mut records = Vec::new();
    for topic in topics {
        records.extend(view.read(|state| {
            let id = state.catalog.topics.id(&topic)?;
            let &(version, values) = state.catalog.lite.topics.get(&id)?;
            let attributes = Attributes::Topic(topic, values);
            Some(AttributeRecord { version, attributes, wildcard: None })
        }));
    }
    for group in groups {
        records.extend(view.read(|state| Some(state.catalog.lite_group(&group)?.record(group))));
    }
    Ok(records.into_iter().map(to_wire).collect())
}

pub(super) fn to_wire(record: AttributeRecord) -> admin::Attributes {
    let AttributeRecord { version, attributes, wildcard } = record;
    let (kind, name, values) = match attributes {
        Attributes::Topic(topic, values) => {
            (LimitedKind::Topic, topic.to_string(), values.to_map())
        }
        Attributes::Group(group, base) => {
            let values = AllGroupAttributes { base, wildcard };
            (LimitedKind::Group, group.to_string(), values.to_map())
        }
    };
    admin::Attributes { kind: kind.into(), name, values, version }
}

/// With a `subscriber`, lists subscriptions: see [`proto::scope::Scope`].
pub(super) async fn list_lite_topics(
    broker: &Broker,
    request: ListLiteTopicsRequest,
    subscriber: Option<String>,
) -> Result<ListLiteTopicsResponse, Error> {
    let topic: Topic = request.topic.parse()?;
    let group =
        (!request.group.is_empty()).then(|| request.group.parse::<ConsumerGroup>()).transpose()?;
    broker.replica.catch_up(deadline()).await?;
    broker.view().topic(&topic).ok_or_else(|| Error::TopicNotFound(topic.clone()))?;
    let most = match request.max as usize {
        0 => LITE_TOPICS_LISTED,
        max => max.min(LITE_TOPICS_LISTED),
    };
    let info = |LiteTopicStats { queue, lite, progress, subscribers }| LiteTopicInfo {
        name: lite.name.to_string(),
        broker_name: broker.name().to_string(),
        queue_id: queue.0,
        min_offset: lite.head.min.0,
        max_offset: lite.head.max.0,
        last_stored_ms: lite.last.0,
        committed_offset: progress.map_or(0, |at| at.committed.0),
        lag: progress.map_or(0, |at| at.lag()),
        subscribers: subscribers.iter().map(ToString::to_string).collect(),
    };
    let prefix = request.prefix.as_str();
    let after = request.after.as_str();
    let (mut lite_topics, total): (Vec<_>, _) = match group.as_ref().zip(subscriber) {
        None => broker.view().read(|state| {
            let found = state.lite_topics(&topic, group.as_ref(), prefix, after, most + 1);
            (found.into_iter().map(info).collect(), state.lite_topic_count(&topic))
        }),
        Some((group, client)) => {
            let client = (!client.is_empty()).then(|| client.parse::<ClientId>()).transpose()?;
            broker.view().read(|state| {
                let (found, total) =
                    state.subscribed(group, client.as_ref(), prefix, after, most + 1);
                let subscribed = |(name, clients): (&LiteTopic, &[ClientId])| {
                    let mut stored = state.lite_topics(&topic, Some(group), name.as_str(), "", 1);
                    stored
                        .pop()
                        .filter(|stored| stored.lite.name == *name)
                        .map(info)
                        .unwrap_or_else(|| LiteTopicInfo {
                            name: name.to_string(),
                            broker_name: broker.name().to_string(),
                            subscribers: clients.iter().map(ToString::to_string).collect(),
                            ..LiteTopicInfo::default()
                        })
                };
                (found.into_iter().map(subscribed).collect(), total)
            })
        }
    };
    let truncated = lite_topics.len() > most;
    lite_topics.truncate(most);
    Ok(ListLiteTopicsResponse { error: None, truncated, lite_topics, total: total as u64 })
}
