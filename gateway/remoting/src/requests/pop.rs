//! Pop consumption: messages stay invisible to the rest of the group until they are acknowledged.
//!
//! Each message carries its checkpoint, which the client hands back as `extraInfo`:
//!
//! ```text
//! delivery | pop time | invisible time | 0 | 0 | broker | queue | offset        separated by spaces
//! ```
//!
//! After a change of the invisible time the client builds a new checkpoint, and takes only the
//! second to fourth number from the response. The second is the delivery then, and the fourth is 1.

use std::time::Duration;

use gateway_core::{
    capacity::PollKind,
    status::{
        Overload,
        remoting::{Rejection, ResponseStatus},
    },
};
use proto::{
    BrokerName, ConsumerGroup, Queue, QueueOffset, ReceiptHandle, Topic,
    acl::Actions,
    classic::{ChangeInvisible, Delivery, Message, Pop, request::Operation},
    clock::{self, millis},
    limits,
    receipt_handle::group_hash,
    users::Permission,
};

use super::members::filter;
use crate::{
    call::{Call, Outcome, on_topic, success},
    connection::Phase,
    records,
};

const CHECKPOINT: &str = "POP_CK";
const ORIGIN_GROUP: &str = "ORIGIN_GROUP";
/// The `initMode` of every `consumeFromWhere` but `CONSUME_FROM_FIRST_OFFSET`.
const FROM_END: i32 = 1;
/// The fourth number of a checkpoint that the client has rebuilt.
const REBUILT: &str = "1";

fn authorize(call: &mut Call, name: &'static str) -> Result<(ConsumerGroup, Topic), Rejection> {
    let group: ConsumerGroup = call.required("consumerGroup")?;
    let topic = call.topic()?;
    let permissions =
        [Permission::group(group.as_str(), Actions::SUB), on_topic(&topic, Actions::SUB)];
    call.authorize(name, permissions).map(|()| (group, topic))
}

pub(crate) async fn pop(call: &mut Call) -> Outcome {
    let (group, topic) = authorize(call, "PopMessage")?;
    if call.text("order") == "true" {
        return Err(Rejection::invalid(
            "an orderly pop is not supported; make the group orderly (updateSubGroup -o true)",
        ));
    }
    let _share = call.admit_poll(PollKind::Receive)?;
    if call.connection.is_congested() {
        return Err(Rejection::busy(Overload::Responses));
    }
    let broker = call.broker_group().await?;
    let invisible_ms = call.required("invisibleTime")?;
    let wait = Duration::from_millis(call.required("pollTime")?).min(limits::LONG_POLL_MAX);
    call.caller.deadline += wait;
    let known_id = call.server.clients.client_id(call.connection.id);
    let request = Pop {
        group: group.to_string(),
        topic: topic.to_string(),
        queue_id: call.required::<i64>("queueId")?.try_into().ok(),
        max_messages: call.required("maxMsgNums")?,
        wait_ms: millis(wait),
        invisible_ms,
        filter: Some(filter(call.text("expType"), call.text("exp"))),
        client_id: call.own_client_id(&known_id.unwrap_or_else(|| call.caller.peer.to_string())),
        from_end: call.required::<i32>("initMode")? == FROM_END,
    };
    let messages = tokio::select! {
        denial = call.caller.revoked() => return Err(denial.into()),
        popped = call.at(&broker, Operation::Pop(request)) => popped?.messages,
        () = call.connection.reached(Phase::Released) => Vec::new(),
    };
    let now = clock::wall_now().0;
    let status =
        if messages.is_empty() { ResponseStatus::NoNewMessage } else { ResponseStatus::Success };
    let response = status
        .frame()
        .with("popTime", now)
        .with("invisibleTime", invisible_ms)
        .with("reviveQid", 0)
        .with("restNum", 0)
        // Without this field the client replaces the checkpoints. It does not use the value.
        .with("startOffsetInfo", "0 0 0");
    let host = call.store_host(&broker);
    let cluster = call.server.cluster_of(&broker);
    let stamp = |message: &mut Message| stamp(message, &broker, &group, now, invisible_ms);
    Ok(response.with_body(records::popped(messages, host, &cluster, stamp)?))
}

/// Adds the checkpoint and the reconsume count of a delivery, and its group to a redelivery.
fn stamp(
    message: &mut Message,
    broker: &BrokerName,
    group: &ConsumerGroup,
    now: u64,
    invisible_ms: u64,
) -> Option<()> {
    let system = message.system_properties.as_ref()?;
    let ReceiptHandle { queue, offset, delivery, .. } =
        system.receipt_handle.as_ref()?.parse().ok()?;
    let classic = message.classic.get_or_insert_default();
    classic.reconsume_times = system.delivery_attempt? - 1;
    if classic.reconsume_times > 0 {
        classic.properties.insert(ORIGIN_GROUP.to_owned(), group.to_string());
    }
    let checkpoint =
        format!("{delivery} {now} {invisible_ms} 0 0 {broker} {} {}", queue.0, offset.0);
    classic.properties.insert(CHECKPOINT.to_owned(), checkpoint);
    Some(())
}

pub(crate) async fn ack(call: &mut Call) -> Outcome {
    let (handle, delivery) = delivery(call, "AckMessage").await?;
    call.at(&handle.broker, Operation::Ack(delivery)).await?;
    Ok(success())
}

pub(crate) async fn change_invisible(call: &mut Call) -> Outcome {
    let (handle, delivery) = delivery(call, "ChangeInvisibleTime").await?;
    if call.text("suspend") == "true" {
        return Err(Rejection::invalid("the field suspend is not supported over remoting"));
    }
    let invisible_ms = call.required("invisibleTime")?;
    let change = ChangeInvisible { delivery: Some(delivery), invisible_ms };
    call.at(&handle.broker, Operation::ChangeInvisible(change)).await?;
    Ok(success()
        .with("popTime", handle.delivery)
        .with("invisibleTime", invisible_ms)
        .with("reviveQid", REBUILT))
}

/// The delivery that a request names.
async fn delivery(
    call: &mut Call,
    name: &'static str,
) -> Result<(ReceiptHandle, Delivery), Rejection> {
    let (group, _) = authorize(call, name)?;
    if !call.text("liteTopic").is_empty() {
        return Err(Rejection::invalid("the field liteTopic is not supported over remoting"));
    }
    let numbers: Vec<&str> = call.text("extraInfo").splitn(5, ' ').collect();
    let delivery = match numbers[..] {
        [_, delivery, _, REBUILT, _] | [delivery, _, _, _, _] => delivery.parse().ok(),
        _ => None,
    };
    let Queue { topic, id } = call.queue()?;
    let handle = ReceiptHandle {
        broker: call.broker_group().await?,
        topic,
        queue: id,
        offset: QueueOffset(call.required("offset")?),
        delivery: delivery.ok_or_else(|| Rejection::invalid("extraInfo is not a checkpoint"))?,
        group_hash: group_hash(&group),
    };
    let group = group.to_string();
    let topic = handle.topic.to_string();
    let delivery = Delivery { group, topic, receipt_handle: handle.to_string() };
    Ok((handle, delivery))
}
