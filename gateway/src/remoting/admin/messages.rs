//! Message queries.

use proto::{
    BrokerName,
    acl::Actions,
    classic::{Locate, Query, query::By, request::Operation},
    remoting,
};

use crate::{
    remoting::{
        call::{Call, Outcome, on_topic, success},
        records,
        requests::tickets::locate,
    },
    status::remoting::{QUERY_NOT_FOUND, Rejection},
};

/// By key, or by the producer's id.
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

/// By the ticket in an `offsetMsgId`.
pub(in crate::remoting) async fn view(call: &mut Call) -> Outcome {
    call.authorize("ViewMessageById", [])?;
    let topic = call.frame.field("topic").map(remoting::topic).transpose()?;
    let topic = topic.map(|topic| topic.to_string()).unwrap_or_default();
    let wanted = Locate {
        ticket: call.required::<i64>("offset")?.cast_unsigned(),
        topic,
        message_id: String::new(),
    };
    let broker = call.broker_group().await?;
    let missing = || Rejection::failed("no message has this id; it may have expired");
    let Some((queue, Some(offset))) = locate(call, &broker, wanted).await? else {
        return Err(missing());
    };
    call.authorize("ViewMessageById", [on_topic(&queue.topic, Actions::GET)])?;
    let (topic, by) = (queue.topic.to_string(), Some(By::Offset(offset)));
    let query =
        Query { topic, by, queue_id: queue.id.0, from_ms: 0, until_ms: u64::MAX, max_messages: 1 };
    Ok(success().with_body(read(call, &broker, query).await?.ok_or_else(missing)?))
}

/// The records that match; `None` if none does.
async fn read(
    call: &Call,
    broker: &BrokerName,
    query: Query,
) -> Result<Option<Vec<u8>>, Rejection> {
    let messages = call.at(broker, Operation::Query(query)).await?.messages;
    let (host, cluster) = (call.store_host(broker), call.server.cluster_of(broker));
    let (body, _) = records::write(messages, records::BODY_BYTES, host, &cluster)?;
    Ok((!body.is_empty()).then_some(body))
}
