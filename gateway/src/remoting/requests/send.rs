//! Sends, and recalls of delayed messages.

use prost::Message as _;
use proto::{
    BrokerName, Queue, QueueId, Timestamp, Topic,
    acl::Actions,
    classic::{self, request::Operation},
    clock,
    remoting::{self, Frame, Ticket, properties, recall, send::Envelope},
    v2::{Code, MessageType},
};

use super::routes::TEMPLATE_TOPIC;
use crate::{
    remoting::{
        call::{Call, Outcome, on_topic, success},
        config::RemotingRoute,
        request_code::{SEND_BATCH_MESSAGE, SEND_MESSAGE, SEND_MESSAGE_V2, SEND_REPLY_MESSAGE},
    },
    status::remoting::Rejection,
};

/// The request codes that are sends.
pub(in crate::remoting) const CODES: [i32; 3] = [SEND_MESSAGE, SEND_MESSAGE_V2, SEND_BATCH_MESSAGE];
/// Maximum producer groups that half messages register for one connection.
const PRODUCER_GROUPS: usize = 1024;

/// A send that is authorized and translated.
#[derive(Debug)]
pub(in crate::remoting) struct Prepared {
    pub(super) group: BrokerName,
    pub(super) queue: Queue,
    /// The queue count if the send may create its topic; else 0.
    pub(super) create_queues: u32,
    pub(super) send: classic::Send,
    /// The id of the message or batch, which RocketMQ returns for every send.
    pub(super) transaction_id: Option<String>,
}

/// The name of a field in this request: `SEND_MESSAGE` and `SEND_REPLY_MESSAGE` use long names, the
/// others single letters.
pub(super) fn name<'a>(request: &Frame, long: &'a str, short: &'a str) -> &'a str {
    if matches!(request.code, SEND_MESSAGE | SEND_REPLY_MESSAGE) { long } else { short }
}

pub(in crate::remoting) async fn prepare(call: &mut Call) -> Result<Prepared, Rejection> {
    let topic = remoting::topic(call.text(name(&call.frame, "topic", "b")))?;
    call.authorize("SendMessage", [on_topic(&topic, Actions::PUB)])?;
    let group = match (call.server.config.route, call.server.leaders.own_group()) {
        // Java retries an async send at another broker without changing the name in it.
        (RemotingRoute::Broker, Some(own)) => own.clone(),
        _ => call.broker_group().await?,
    };
    let name = |long, short| name(&call.frame, long, short);
    let number =
        |long, short| call.optional::<i32>(name(long, short)).map(Option::unwrap_or_default);
    let envelope = Envelope {
        topic: topic.clone(),
        sys_flag: number("sysFlag", "f")?,
        reconsume_times: number("reconsumeTimes", "j")?,
        born: Timestamp(call.optional(name("bornTimestamp", "g"))?.unwrap_or_default()),
        born_host: call.caller.peer,
        now: clock::wall_now(),
        nonce: rand::random(),
    };
    let body = call.frame.body.clone();
    // The C++ client writes 1.
    let is_batch = matches!(call.text(name("batch", "m")), "true" | "1");
    let mut messages = match call.frame.code == SEND_BATCH_MESSAGE || is_batch {
        true => envelope.batch(body)?,
        false => vec![envelope.message(
            number("flag", "h")?,
            call.text(name("properties", "i")),
            body,
        )?],
    };
    let mut own = properties::parse(call.text(name("properties", "i")));
    let mut transaction_id =
        own.find(|(name, _)| *name == properties::UNIQ_KEY).map(|(_, id)| id.to_owned());
    if let [only] = &mut messages[..] {
        register_producer(call, only)?;
        let id = only.system_properties.as_ref().map(|system| &system.message_id);
        transaction_id = transaction_id.or_else(|| id.cloned());
    }
    let id = match QueueId::try_from(number("queueId", "e")?) {
        Ok(id) => id,
        Err(_) => random_queue(call, &group, &topic).await,
    };
    let from_template = call.text(name("defaultTopic", "c")) == TEMPLATE_TOPIC;
    let create_queues = if from_template { number("defaultTopicQueueNums", "d")? } else { 0 };
    Ok(Prepared {
        group,
        queue: Queue { topic, id },
        create_queues: create_queues.try_into().unwrap_or_default(),
        send: classic::Send {
            nonce: envelope.nonce.to_be_bytes().to_vec().into(),
            messages: messages.iter().map(|message| message.encode_to_vec().into()).collect(),
            max_reconsume_times: call.optional(name("maxReconsumeTimes", "l"))?,
        },
        transaction_id,
    })
}

/// The queue of a send with a negative queue id, which leaves the choice to the broker.
async fn random_queue(call: &Call, group: &BrokerName, topic: &Topic) -> QueueId {
    let route = call.server.leaders.find_topic(&call.caller, topic).await.ok();
    let own = route.iter().flat_map(|route| &route.placement).find(|(name, _)| name == group);
    QueueId(rand::random_range(0..own.map_or(1, |(_, queues)| *queues).max(1)))
}

/// A transaction check or a reply may come before the producer's first heartbeat, so the message
/// registers its connection.
fn register_producer(call: &Call, message: &mut classic::Message) -> Result<(), Rejection> {
    let (Some(system), Some(classic)) = (&message.system_properties, &mut message.classic) else {
        return Ok(());
    };
    let half = system.message_type() == MessageType::Transaction;
    // A consumer that resends a request for a retry is not the client waiting for the reply.
    let is_retry = classic.properties.contains_key(properties::RETRY_TOPIC);
    let reply_to = classic.properties.get_mut(properties::REPLY_TO_CLIENT).filter(|_| !is_retry);
    let reply_to = reply_to.map(|claimed| {
        *claimed = call.own_client_id(claimed);
        claimed.clone()
    });
    let group = classic.properties.get(properties::PRODUCER_GROUP).filter(|_| half);
    if group.is_some() || reply_to.is_some() {
        call.server.clients.update(
            (&call.connection, &call.caller, &call.frame),
            false,
            |client| {
                let groups = &mut client.producer_groups;
                groups.extend(
                    group
                        .filter(|it| !groups.contains(it) && groups.len() < PRODUCER_GROUPS)
                        .cloned(),
                );
                // Until the client gives its id, this tells the leader its user.
                let provisional = call.own_client_id(&client.address);
                if client.reply_address.is_empty() || client.reply_address == provisional {
                    client.reply_address = reply_to.unwrap_or(provisional);
                }
            },
        )?;
    }
    Ok(())
}

/// Builds the response to a send from the leader's result, and the queue that it names, if any.
pub(super) fn response(
    call: &Call,
    prepared: &Prepared,
    (mut result, queue): (classic::SendResult, Option<QueueId>),
) -> Outcome {
    if let Some(status) = &mut result.status {
        match status.code() {
            Code::MessageBodyTooLarge => status.message += " (remoting.max_message_size)",
            Code::IllegalDeliveryTime => status.message += " (max_delay)",
            _ => {}
        }
    }
    Rejection::check(result.status)?;
    let host = call.store_host(&prepared.group);
    let ids: Vec<String> =
        result.tickets.iter().map(|bits| Ticket::message_id(host, *bits)).collect();
    let mut response = success()
        .with("msgId", ids.join(","))
        .with("queueId", queue.unwrap_or(prepared.queue.id))
        .with("queueOffset", result.offset)
        .with(properties::REGION, properties::DEFAULT_REGION)
        .with(properties::TRACE_ON, true);
    if let Some(id) = &prepared.transaction_id {
        response = response.with("transactionId", id);
    }
    if let Ok(handle) = result.recall_handle.parse() {
        response = response.with("recallHandle", recall::encode(&handle));
    }
    Ok(response)
}

pub(in crate::remoting) async fn recall(call: &mut Call) -> Outcome {
    let topic = call.topic()?;
    call.authorize("RecallMessage", [on_topic(&topic, Actions::PUB)])?;
    let handle = recall::decode(call.text("recallHandle"));
    let handle = handle.ok_or_else(|| Rejection::invalid("recall handle is invalid"))?;
    let recall = classic::Recall { topic: topic.to_string(), recall_handle: handle.to_string() };
    call.at(&handle.broker, Operation::Recall(recall)).await?;
    Ok(success().with("msgId", handle.message_id))
}
