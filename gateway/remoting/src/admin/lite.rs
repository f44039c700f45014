//! The lite topics of the broker group that a tool dialled.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, stream};
use gateway_core::{
    routing::placement::fifo_queue,
    status::{Refusal, remoting::Rejection},
};
use proto::{
    BrokerName, ConsumerGroup, Queue, QueueId, Topic,
    acl::Actions,
    admin::{
        LimitedKind, ListAttributesRequest, ListConnectionsRequest, ListLiteTopicsRequest,
        ListLiteTopicsResponse, ListTopicsRequest, LiteTopicInfo,
    },
    clock::wall_now,
    limits::LITE_TOPICS,
    lite::{AllGroupAttributes, LiteTopic, TopicAttributes},
    scope::Scope,
    users::Permission,
    v2::MessageType,
};
use serde_json::{Value, json};

use super::{admin, groups, messages::store_time, request};
use crate::call::{Call, Outcome, json, success};

/// Timeout of a request that reads many pages. Apache's mqadmin waits for 20 s.
const SCAN_TIMEOUT: Duration = Duration::from_secs(15);
/// The default and the maximum of `maxCount`, as in RocketMQ.
const NAMES_DEFAULT: usize = 1000;
const NAMES_MAX: usize = 10_000;
/// Maximum `topK`. Also how many of the longest idle lite topics with lag are ranked by time.
const RANKED_MAX: usize = 1000;
const CONCURRENT_READS: usize = 8;
/// In place of a number or time that does not exist.
const NONE: i64 = -1;

/// The parent topics in the request's broker group, and the consumer groups of each.
struct Parents {
    /// With `lite.topic.expiration` in minutes.
    topics: BTreeMap<String, i64>,
    groups: BTreeMap<String, BTreeSet<String>>,
}

/// A listing of the lite topics of one parent in the request's broker group.
#[derive(Default, Clone, Copy)]
struct Listing<'a> {
    parent: &'a str,
    group: &'a str,
    /// See [`Scope::subscriber`].
    subscriber: Option<&'a str>,
}

pub(crate) async fn broker(call: &mut Call) -> Outcome {
    call.authorize("GetBrokerLiteInfo", [Permission::cluster(Actions::GET)])?;
    let parents = Parents::read(call).await?;
    let mut subscriptions = 0;
    for (parent, groups) in
        parents.groups.iter().filter(|entry| parents.topics.contains_key(entry.0))
    {
        for group in groups {
            subscriptions += Listing { parent, group, subscriber: Some("") }.total(call).await?;
        }
    }
    Ok(json(&json!({
        "storeType": "raft",
        "maxLmqNum": LITE_TOPICS,
        "currentLmqNum": parents.lite_topics(call).await?,
        "liteSubscriptionCount": subscriptions,
        // The sizes of tables that only RocketMQ has.
        "orderInfoCount": NONE,
        "cqTableSize": NONE,
        "offsetTableSize": NONE,
        "eventMapSize": NONE,
        "topicMeta": parents.topics,
        "groupMeta": parents.groups,
    })))
}

pub(crate) async fn parent(call: &mut Call) -> Outcome {
    call.authorize("GetParentTopicInfo", [Permission::cluster(Actions::GET)])?;
    let parent = &lite_parent(call, "topic").await?.to_string();
    let parents = Parents::read(call).await?;
    Ok(json(&json!({
        "topic": parent,
        "ttl": parents.topics.get(parent),
        "groups": parents.groups.get(parent),
        "lmqNum": parents.lite_topics(call).await?,
        "liteTopicCount": Listing { parent, ..Listing::default() }.total(call).await?,
    })))
}

pub(crate) async fn topic(call: &mut Call) -> Outcome {
    call.authorize("GetLiteTopicInfo", [Permission::cluster(Actions::GET)])?;
    let topic = lite_parent(call, "parentTopic").await?;
    let parent = topic.as_str();
    let name: LiteTopic = call.required("liteTopic")?;
    let mut subscribers = Vec::new();
    for group in Parents::read(call).await?.groups.get(parent).into_iter().flatten() {
        let found = Listing { parent, group, subscriber: Some("") }.find(call, &name).await?;
        let clients = found.into_iter().flat_map(|info| info.subscribers);
        subscribers.extend(clients.map(|client| json!({ "clientId": client, "group": group })));
    }
    let info =
        Listing { parent, ..Listing::default() }.find(call, &name).await?.unwrap_or_default();
    let route = call.server.leaders.find_topic(&call.caller, &topic).await?;
    let is_writable = route.placement.iter().any(|(_, queues)| *queues > 0);
    let is_here =
        is_writable && *fifo_queue(&route, name.as_str()).0 == call.broker_group().await?;
    Ok(json(&json!({
        "parentTopic": parent,
        "liteTopic": name.as_str(),
        "subscriber": subscribers,
        "topicOffset": {
            "minOffset": info.min_offset,
            "maxOffset": info.max_offset,
            "lastUpdateTimestamp": info.last_stored_ms,
        },
        "shardingToBroker": is_here,
    })))
}

pub(crate) async fn client(call: &mut Call) -> Outcome {
    let BoundGroup { group, parent: bound, .. } = bound_group(call, "GetLiteClientInfo").await?;
    let parent = lite_parent(call, "parentTopic").await?;
    if bound != parent {
        return Err(Rejection::invalid(format!("consumer group {group} is bound to {bound}")));
    }
    let client = call.required::<proto::ClientId>("clientId")?.to_string();
    let most = call.optional("maxCount")?.unwrap_or(NAMES_DEFAULT).min(NAMES_MAX);
    let listing =
        Listing { parent: parent.as_str(), group: group.as_str(), subscriber: Some(&client) };
    let mut names = Vec::new();
    let total = listing
        .scan(call, |info| {
            if names.len() < most {
                names.push(format!("%LMQ%${parent}${}", info.name));
            }
            names.len() < most
        })
        .await?;
    let connections = admin!(call, admin.list_connections, ListConnectionsRequest {}).connections;
    let seen = connections
        .iter()
        .find(|connection| connection.client_id == client && connection.group == group.as_str());
    let seen = seen.map(|connection| wall_now().0.saturating_sub(connection.last_seen_ms_ago));
    Ok(json(&json!({
        "parentTopic": parent.as_str(),
        "group": group.as_str(),
        "clientId": client,
        "liteTopicCount": or_none(Some(total).filter(|total| *total > 0)),
        "liteTopicSet": (total > 0).then_some(names),
        "lastAccessTime": or_none(seen),
        // It is not recorded.
        "lastConsumeTime": NONE,
    })))
}

pub(crate) async fn group(call: &mut Call) -> Outcome {
    let bound = bound_group(call, "GetLiteGroupInfo").await?;
    let BoundGroup { group, parent, .. } = &bound;
    call.set_timeout(SCAN_TIMEOUT);
    let listing = Listing { parent: parent.as_str(), group: group.as_str(), subscriber: None };
    let is_here = is_placed_here(call, parent).await?;
    let mut body = match call.text("liteTopic") {
        _ if !is_here => json!({ "totalLagCount": 0, "earliestUnconsumedTimestamp": NONE }),
        "" => lag_of_all(call, &bound, listing).await?,
        _ => lag_of_one(call, &bound, listing).await?,
    };
    body["group"] = group.as_str().into();
    body["parentTopic"] = parent.as_str().into();
    body["liteTopic"] = call.frame.field("liteTopic").into();
    Ok(json(&body))
}

/// RocketMQ repeats the events that wake subscribers, since it may drop them. Here a receive call
/// finds its messages in the replicated state, so everything is dispatched already.
pub(crate) async fn dispatch(call: &mut Call) -> Outcome {
    bound_group(call, "TriggerLiteDispatch").await?;
    Ok(success())
}

/// A consumer group with its parent topic.
struct BoundGroup {
    group: ConsumerGroup,
    parent: Topic,
    is_wildcard: bool,
}

impl BoundGroup {
    /// Whether the group reads a lite topic, or has read it and may be offline.
    fn consumes(&self, info: &LiteTopicInfo) -> bool {
        self.is_wildcard || !info.subscribers.is_empty() || info.committed_offset > 0
    }
}

async fn lag_of_one(
    call: &mut Call,
    bound: &BoundGroup,
    listing: Listing<'_>,
) -> Result<Value, Rejection> {
    let parent = &bound.parent;
    let name = call.required("liteTopic")?;
    let Some(info) = listing.find(call, &name).await? else {
        return Ok(json!({ "totalLagCount": NONE, "earliestUnconsumedTimestamp": NONE }));
    };
    if !bound.consumes(&info) {
        return Ok(json!({ "totalLagCount": 0, "earliestUnconsumedTimestamp": NONE }));
    }
    let last = match info.committed_offset.checked_sub(1) {
        Some(offset) => time_at(call, parent, &info, offset).await?,
        None => None,
    };
    Ok(json!({
        "totalLagCount": info.lag,
        "earliestUnconsumedTimestamp": or_none(time_at(call, parent, &info, info.committed_offset).await?),
        "liteTopicOffsetWrapper": {
            "brokerOffset": info.max_offset,
            "consumerOffset": info.committed_offset,
            "lastTimestamp": last.unwrap_or(0),
        },
    }))
}

async fn lag_of_all(
    call: &mut Call,
    bound: &BoundGroup,
    listing: Listing<'_>,
) -> Result<Value, Rejection> {
    let parent = &bound.parent;
    let top = call.required::<usize>("topK")?.min(RANKED_MAX);
    let mut lagging = Vec::new();
    listing
        .scan(call, |info| {
            if info.lag > 0 && bound.consumes(&info) {
                lagging.push(LiteTopicInfo { subscribers: Vec::new(), ..info });
            }
            true
        })
        .await?;
    let total: u64 = lagging.iter().map(|info| info.lag).sum();
    // Each time takes a read, so only those of the largest and of the longest idle are read.
    lagging.sort_by_key(|info| Reverse(info.lag));
    if let Some(rest) = lagging.get_mut(top..) {
        rest.sort_by_key(|info| info.last_stored_ms);
    }
    lagging.truncate(top + RANKED_MAX);
    let call = &*call;
    let timed = stream::iter(lagging).map(|info| async move {
        Ok::<_, Rejection>((time_at(call, parent, &info, info.committed_offset).await?, info))
    });
    let mut timed: Vec<_> = timed.buffered(CONCURRENT_READS).try_collect().await?;
    let ranking = |timed: &[(Option<u64>, LiteTopicInfo)]| -> Value {
        let row = |(time, info): &(Option<u64>, LiteTopicInfo)| json!({ "liteTopic": info.name, "lagCount": info.lag, "earliestUnconsumedTimestamp": or_none(*time) });
        timed.iter().take(top).map(row).collect()
    };
    let by_count = ranking(&timed);
    timed.retain(|(time, _)| time.is_some());
    timed.sort_by_key(|(time, _)| *time);
    Ok(json!({
        "totalLagCount": total,
        "earliestUnconsumedTimestamp": or_none(timed.first().and_then(|(time, _)| *time)),
        "lagCountTopK": by_count,
        "lagTimestampTopK": ranking(&timed),
    }))
}

async fn time_at(
    call: &Call,
    parent: &Topic,
    info: &LiteTopicInfo,
    offset: u64,
) -> Result<Option<u64>, Rejection> {
    let queue = Queue { topic: parent.clone(), id: QueueId(info.queue_id) };
    Ok(store_time(call, &queue, offset).await?.map(|time| time.0))
}

fn or_none(number: Option<u64>) -> i64 {
    number.map_or(NONE, u64::cast_signed)
}

async fn is_placed_here(call: &Call, topic: &Topic) -> Result<bool, Rejection> {
    let broker = call.broker_group().await?;
    match call.server.leaders.find_topic(&call.caller, topic).await {
        Err(Refusal::TopicNotFound(_)) => Ok(false),
        route => Ok(route?.placement.iter().any(|(name, _)| *name == broker)),
    }
}

/// The topic in this field, which must be of type LITE and in the request's broker group.
async fn lite_parent(call: &Call, field: &str) -> Result<Topic, Rejection> {
    let topic: Topic = call.required(field)?;
    if !is_placed_here(call, &topic).await? {
        return Err(Refusal::TopicNotFound(topic).into());
    }
    let route = call.server.leaders.find_topic(&call.caller, &topic).await?;
    if !route.accepts.contains(&MessageType::Lite) {
        return Err(Rejection::invalid(format!("topic {topic} is not of type LITE")));
    }
    Ok(topic)
}

/// The request's consumer group, which must have a parent topic.
async fn bound_group(call: &mut Call, operation: &'static str) -> Result<BoundGroup, Rejection> {
    let group: ConsumerGroup = call.required("group")?;
    call.authorize(operation, [Permission::group(group.as_str(), Actions::GET)])?;
    let request =
        ListAttributesRequest { kind: LimitedKind::Group.into(), name: group.to_string() };
    let values =
        admin!(call, admin.list_attributes, request).attributes.pop().unwrap_or_default().values;
    let attributes = AllGroupAttributes::parse(&values).map_err(Rejection::failed)?;
    if let Some(parent) = attributes.base.bind_topic {
        return Ok(BoundGroup { group, parent, is_wildcard: attributes.wildcard.is_some() });
    }

    let exists = groups::list(call).await?.iter().any(|config| config.group == group.as_str());
    if !exists {
        return Err(Rejection::group_not_found(format!("there is no consumer group {group}")));
    }
    Err(Rejection::invalid(format!("consumer group {group} has no lite.bind.topic")))
}

impl Parents {
    async fn read(call: &mut Call) -> Result<Self, Rejection> {
        let broker: BrokerName = call.broker_group().await?;
        let mut all = admin!(call, admin.list_topics, ListTopicsRequest {}).topics;
        all.retain(|info| info.placement.iter().any(|host| host.broker_name == broker.as_str()));
        let configs = all.into_iter().filter_map(|info| info.config);
        let lite = configs.filter(|config| config.accepts.contains(&MessageType::Lite.into()));
        let mut parents = Self {
            topics: lite.map(|config| (config.topic, NONE)).collect(),
            groups: BTreeMap::new(),
        };
        for entry in
            admin!(call, admin.list_attributes, ListAttributesRequest::default()).attributes
        {
            if entry.kind() == LimitedKind::Group {
                let attributes =
                    AllGroupAttributes::parse(&entry.values).map_err(Rejection::failed)?;
                if let Some(parent) = attributes.base.bind_topic {
                    parents.groups.entry(parent.to_string()).or_default().insert(entry.name);
                }
            } else if let Some(minutes) = parents.topics.get_mut(&entry.name) {
                let seconds =
                    TopicAttributes::parse(&entry.values).map_err(Rejection::failed)?.expiration_s;
                *minutes = if seconds == 0 { NONE } else { seconds.div_ceil(60).into() };
            }
        }
        Ok(parents)
    }

    /// The number of lite topics under all of them.
    async fn lite_topics(&self, call: &mut Call) -> Result<u64, Rejection> {
        let mut count = 0;
        for parent in self.topics.keys() {
            count += Listing { parent, ..Listing::default() }.total(call).await?;
        }
        Ok(count)
    }
}

impl Listing<'_> {
    async fn page(
        self,
        call: &mut Call,
        range: ListLiteTopicsRequest,
    ) -> Result<ListLiteTopicsResponse, Rejection> {
        let message = ListLiteTopicsRequest {
            topic: self.parent.to_owned(),
            group: self.group.to_owned(),
            ..range
        };
        let mut request = request(call, message).await?;
        let scope = Scope {
            broker: Some(call.broker_group().await?),
            subscriber: self.subscriber.map(str::to_owned),
            ..Default::default()
        };
        scope.write(request.metadata_mut());
        let mut page = call.server.admin.list_lite_topics(request).await?.into_inner();
        page.error.take().map_or(Ok(page), |error| Err(error.into()))
    }

    async fn total(self, call: &mut Call) -> Result<u64, Rejection> {
        Ok(self.page(call, ListLiteTopicsRequest { max: 1, ..Default::default() }).await?.total)
    }

    async fn find(
        self,
        call: &mut Call,
        name: &LiteTopic,
    ) -> Result<Option<LiteTopicInfo>, Rejection> {
        let range =
            ListLiteTopicsRequest { prefix: name.to_string(), max: 1, ..Default::default() };
        Ok(self
            .page(call, range)
            .await?
            .lite_topics
            .pop()
            .filter(|info| info.name == name.as_str()))
    }

    /// Passes the entries to `take` until it returns false. Returns their total.
    async fn scan(
        self,
        call: &mut Call,
        mut take: impl FnMut(LiteTopicInfo) -> bool,
    ) -> Result<u64, Rejection> {
        let mut after = String::new();
        let until = Instant::now() + SCAN_TIMEOUT;
        while Instant::now() < until {
            let page =
                self.page(call, ListLiteTopicsRequest { after, ..Default::default() }).await?;
            after = page.lite_topics.last().map(|info| info.name.clone()).unwrap_or_default();
            if !page.lite_topics.into_iter().all(&mut take) || !page.truncated {
                return Ok(page.total);
            }
        }
        Err(Rejection::failed(format!(
            "the lite topics of {} cannot be read within {SCAN_TIMEOUT:?}; name one, or use mqadmin listLiteTopics",
            self.parent
        )))
    }
}
