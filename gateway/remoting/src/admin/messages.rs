//! Requests for single messages.

use std::time::Duration;

use gateway_core::status::remoting::Rejection;
use proto::{
    BrokerName, ConsumerGroup, Queue, Timestamp, Topic,
    acl::Actions,
    classic::{self, Locate, Query, query::By, request::Operation},
    clock::wall_now,
    remoting::{FRAME_BYTES, HEADER_BYTES, Ticket},
    users::Permission,
};

use super::connections::relay_to_member;
use crate::{
    call::{Call, Outcome, on_topic, success, wire},
    records,
    requests::tickets::{authorize_found, locate, not_found},
};

/// Timeout for the consumer's message listener.
const CONSUME_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a query, which may search many tiered objects. Java's client waits 18 s.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The records of a response leave room in its frame for the header.
const RESULT_BYTES: usize = FRAME_BYTES - HEADER_BYTES;
/// The messages that a query by id returns, whatever `maxNum` is, as in RocketMQ.
const MESSAGES_PER_ID: u32 = 32;

/// Returns the newest messages with a key, a tag or a producer's message id, oldest first.
pub(crate) async fn query(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("QueryMessage", [on_topic(&topic, Actions::SUB.or(Actions::GET))])?;
    call.set_timeout(QUERY_TIMEOUT);
    let text: String = call.required("key")?;
    let by_id = call.text("_UNIQUE_KEY_QUERY").eq_ignore_ascii_case("true");
    let (by, max_messages) = match call.text("indexType") {
        kind if by_id || kind == "U" => (By::MessageId(text), MESSAGES_PER_ID),
        kind @ ("" | "K" | "T") => {
            let by_tag = kind == "T";
            let by = match last_ticket(call.text("lastKey"))? {
                None if !by_tag => By::Key(text),
                previous => By::Search(classic::Search { text, by_tag, previous }),
            };
            (by, call.required("maxNum")?)
        }
        kind => return Err(Rejection::invalid(format!("the indexType {kind} is not K, T or U"))),
    };
    let time =
        |name| call.required::<i64>(name).map(|time| u64::try_from(time).unwrap_or_default());
    let query = Query {
        topic: topic.to_string(),
        by: Some(by),
        queue_id: 0,
        from_ms: time("beginTimestamp")?,
        until_ms: time("endTimestamp")? + 1,
        max_messages,
    };
    // The read is linearizable, so the index has every message that was stored before it.
    let indexed_until = wall_now().0;
    let found = read(call, &call.broker_group().await?, query).await?;
    let found = found
        .filter(|_| max_messages > 0)
        .ok_or_else(|| Rejection::not_found("no message has this key in this time"))?;
    Ok(success()
        .with("indexLastUpdateTimestamp", indexed_until)
        .with("indexLastUpdatePhyoffset", 0)
        .with_body(found))
}

/// The ticket that ends an index key of `queryMsgByKey`; `None` for an empty one.
fn last_ticket(index_key: &str) -> Result<Option<u64>, Rejection> {
    let last = index_key.rsplit('@').next().filter(|_| !index_key.is_empty());
    let invalid = |_| Rejection::invalid("lastKey is not an index key that queryMsgByKey printed");
    last.map(|ticket| ticket.parse().map_err(invalid)).transpose()
}

/// Reads a message by the ticket in its `offsetMsgId`.
pub(crate) async fn view(call: &mut Call) -> Outcome {
    call.authorize("ViewMessageById", [])?;
    let ticket = call.required::<i64>("offset")?.cast_unsigned();
    let (_, record) = by_ticket(call, ticket, "ViewMessageById", None).await?;
    Ok(success().with_body(record))
}

/// Makes one member of a group consume a message now, regardless of the group's offset.
pub(crate) async fn consume_directly(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let client_id = call.required("clientId")?;
    let member = Permission::group(group.as_str(), Actions::SUB);
    call.authorize("ConsumeMessageDirectly", [member.clone()])?;
    call.set_timeout(CONSUME_TIMEOUT);
    let ticket = Ticket::bits_in(call.text("msgId"))
        .ok_or_else(|| Rejection::invalid("msgId is not an offset message id"))?;
    let (topic, record) = by_ticket(call, ticket, "ConsumeMessageDirectly", Some(member)).await?;

    // For a gRPC consumer, the leader reads the message again, by its id and the authorized topic.
    let broker = call.broker_group().await?;
    let fields = [
        ("consumerGroup".to_owned(), group.to_string()),
        ("brokerName".to_owned(), broker.to_string()),
        ("msgId".to_owned(), call.text("msgId").to_owned()),
        ("topic".to_owned(), topic.to_string()),
    ];
    let request = classic::Frame {
        code: call.frame.code,
        remark: String::new(),
        fields: fields.into(),
        body: record.into(),
    };
    relay_to_member(call, &broker, &group, client_id, request).await
}

/// The topic and record of a message. The caller needs `Get` on its topic, or as a `member` `Sub`.
async fn by_ticket(
    call: &mut Call,
    ticket: u64,
    operation: &'static str,
    member: Option<Permission>,
) -> Result<(Topic, Vec<u8>), Rejection> {
    let broker = call.broker_group().await?;
    let missing = || Rejection::failed("no message has this id; it may have expired");
    if let Some(Ticket::Timer(_) | Ticket::Half(_)) = Ticket::from_bits(ticket) {
        return Err(Rejection::failed(
            "the offset id of a delayed or transactional send cannot be looked up; use its msgId",
        ));
    }
    let wanted = |topic| Locate { ticket, topic, message_id: String::new() };
    // As in RocketMQ, the id alone decides: that of a retry comes with the first topic. The topic
    // only chooses between queues whose tickets are equal.
    let mut found = locate(call, &broker, wanted(String::new())).await?;
    if let (None, Ok(topic)) = (&found, call.topic()) {
        found = locate(call, &broker, wanted(topic.to_string())).await?;
    }
    let Some((queue, Some(offset))) = found else { return Err(not_found(call, missing())) };
    let actions = if member.is_some() { Actions::SUB } else { Actions::GET };
    authorize_found(call, operation, member.into_iter().chain([on_topic(&queue.topic, actions)]))?;
    let record = read(call, &broker, at_offset(&queue, offset)).await?.ok_or_else(missing)?;
    Ok((queue.topic, record))
}

/// When a queue's oldest message was stored; -1 if it has none.
pub(crate) async fn earliest_time(call: &mut Call) -> Outcome {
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
    Ok(message
        .and_then(|message| Some(Timestamp::from(&message.system_properties?.store_timestamp?))))
}

fn at_offset(queue: &Queue, offset: u64) -> Query {
    let topic = queue.topic.to_string();
    let by = Some(By::Offset(offset));
    Query { topic, by, queue_id: queue.id.0, from_ms: 0, until_ms: u64::MAX, max_messages: 1 }
}

/// The records that match, oldest first; `None` if none does.
async fn read(
    call: &Call,
    broker: &BrokerName,
    query: Query,
) -> Result<Option<Vec<u8>>, Rejection> {
    let topic = query.topic.parse()?;
    let newest_first = call.at(broker, Operation::Query(query)).await?.messages;
    let host = call.store_host(broker);
    let cluster = call.server.cluster_of(broker);
    let mut found = Vec::new();
    let mut bytes = 0;
    for message in newest_first {
        let (record, _) = records::write(vec![message], &topic, host, &cluster)?;
        bytes += record.len();
        if bytes > RESULT_BYTES && !found.is_empty() {
            break;
        }
        found.push(record);
    }
    found.reverse();
    Ok((!found.is_empty()).then(|| found.concat()))
}
