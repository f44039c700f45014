//! Requests for single messages.

use std::time::Duration;

use proto::{
    BrokerName, ConsumerGroup, Queue, Timestamp,
    acl::Actions,
    classic::{self, Locate, Query, query::By, request::Operation},
    remoting::{self, Ticket},
    users::Permission,
};

use super::connections::relay_to_member;
use crate::{
    remoting::{
        call::{Call, Outcome, on_topic, success, wire},
        records,
        requests::tickets::locate,
    },
    status::remoting::{QUERY_NOT_FOUND, Rejection},
};

/// Timeout for the consumer's message listener.
const CONSUME_TIMEOUT: Duration = Duration::from_secs(10);

/// Queries messages by key, or by the producer's message id.
pub(in crate::remoting) async fn query(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("QueryMessage", [on_topic(&topic, Actions::GET)])?;
    let key = call.required("key")?;
    let time =
        |name| call.required::<i64>(name).map(|time| u64::try_from(time).unwrap_or_default());
    let query = Query {
        topic: topic.to_string(),
        by: Some(if call.text("_UNIQUE_KEY_QUERY") == "true" {
            By::MessageId(key)
        } else {
            By::Key(key)
        }),
        queue_id: 0,
        from_ms: time("beginTimestamp")?,
        until_ms: time("endTimestamp")? + 1,
        max_messages: call.required("maxNum")?,
    };
    let found = read(call, &call.broker_group().await?, query).await?;
    let found = found
        .ok_or_else(|| Rejection::new(QUERY_NOT_FOUND, "no message has this key in this time"))?;
    Ok(success()
        .with("indexLastUpdateTimestamp", 0)
        .with("indexLastUpdatePhyoffset", 0)
        .with_body(found))
}

/// Reads a message by the ticket in its `offsetMsgId`.
pub(in crate::remoting) async fn view(call: &mut Call) -> Outcome {
    call.authorize("ViewMessageById", [])?;
    let ticket = call.required::<i64>("offset")?.cast_unsigned();
    Ok(success().with_body(by_ticket(call, ticket, "ViewMessageById", None).await?))
}

/// Makes one member of a group consume a message now, regardless of the group's offset.
pub(in crate::remoting) async fn consume_directly(call: &mut Call) -> Outcome {
    let (group, client_id): (ConsumerGroup, _) =
        (call.required("consumerGroup")?, call.required("clientId")?);
    let member = Permission::group(group.as_str(), Actions::SUB);
    call.authorize("ConsumeMessageDirectly", [member.clone()])?;
    call.set_timeout(CONSUME_TIMEOUT);
    let ticket = Ticket::bits_in(call.text("msgId"))
        .ok_or_else(|| Rejection::invalid("msgId is not an offset message id"))?;
    let body = by_ticket(call, ticket, "ConsumeMessageDirectly", Some(member)).await?.into();
    let fields = [
        ("consumerGroup".to_owned(), group.to_string()),
        ("brokerName".to_owned(), call.broker_group().await?.to_string()),
    ];
    let request = classic::Frame {
        code: call.frame.code,
        remark: String::new(),
        fields: fields.into(),
        body,
    };
    relay_to_member(call, &group, client_id, request).await
}

/// The record of the message. The caller needs `Get` on its topic, or as a `member` `Sub`.
async fn by_ticket(
    call: &mut Call,
    ticket: u64,
    operation: &'static str,
    member: Option<Permission>,
) -> Result<Vec<u8>, Rejection> {
    let topic = call.frame.field("topic").filter(|_| member.is_none());
    let topic = topic.map(remoting::topic).transpose()?;
    let topic = topic.map(|topic| topic.to_string()).unwrap_or_default();
    let wanted = Locate { ticket, topic, message_id: String::new() };
    let broker = call.broker_group().await?;
    let missing = || Rejection::failed("no message has this id; it may have expired");
    let Some((queue, Some(offset))) = locate(call, &broker, wanted).await? else {
        return Err(missing());
    };
    let actions = if member.is_some() { Actions::SUB } else { Actions::GET };
    call.authorize(operation, member.into_iter().chain([on_topic(&queue.topic, actions)]))?;
    read(call, &broker, at_offset(&queue, offset)).await?.ok_or_else(missing)
}

/// When a queue's oldest message was stored; -1 if it has none.
pub(in crate::remoting) async fn earliest_time(call: &mut Call) -> Outcome {
    let queue = call.queue()?;
    let read = on_topic(&queue.topic, Actions::SUB.or(Actions::GET));
    call.authorize("GetEarliestMsgStoreTime", [read])?;
    let bounds = classic::Bounds { queue: wire(&queue), time_ms: None };
    let first = call.at_leader(Operation::Bounds(bounds)).await?.min_offset;
    let time = store_time(call, &queue, first).await?;
    Ok(success().with("timestamp", time.map_or(-1, |time| time.0.cast_signed())))
}

/// `None` if the queue has no message at this offset.
pub(super) async fn store_time(
    call: &Call,
    queue: &Queue,
    offset: u64,
) -> Result<Option<Timestamp>, Rejection> {
    let mut found = call.at_leader(Operation::Query(at_offset(queue, offset))).await?.messages;
    let message = found.pop().map(|stored| records::decode(stored.message)).transpose()?;
    Ok(message.and_then(|it| Some(Timestamp::from(&it.system_properties?.store_timestamp?))))
}

fn at_offset(queue: &Queue, offset: u64) -> Query {
    let (topic, by) = (queue.topic.to_string(), Some(By::Offset(offset)));
    Query { topic, by, queue_id: queue.id.0, from_ms: 0, until_ms: u64::MAX, max_messages: 1 }
}

/// The records that match; `None` if none does.
async fn read(
    call: &Call,
    broker: &BrokerName,
    query: Query,
) -> Result<Option<Vec<u8>>, Rejection> {
    let messages = call.at(broker, Operation::Query(query)).await?.messages;
    let (host, cluster) = (call.store_host(broker), call.server.cluster_of(broker));
    let (body, _) = records::write(messages, host, &cluster)?;
    Ok((!body.is_empty()).then_some(body))
}
