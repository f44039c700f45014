//! Request-reply: a consumer's reply goes to the producer that waits for it, and is not stored.

use std::time::Instant;

use gateway_core::status::remoting::{Rejection, ResponseStatus};
use proto::{
    BrokerName,
    acl::Actions,
    classic::{self, Relay, request::Operation},
    clock,
    remoting::{self, Ticket, properties},
};

use crate::{
    call::{Call, Outcome, on_topic, success},
    request_code::{PUSH_REPLY_MESSAGE_TO_CLIENT, field_name},
};

/// Long and short names of the fields that are passed on.
const FIELDS: [(&str, &str); 10] = [
    ("producerGroup", "a"),
    ("topic", "b"),
    ("defaultTopic", "c"),
    ("defaultTopicQueueNums", "d"),
    ("queueId", "e"),
    ("sysFlag", "f"),
    ("bornTimestamp", "g"),
    ("flag", "h"),
    ("reconsumeTimes", "j"),
    ("unitMode", "k"),
];

pub(crate) async fn reply(call: &mut Call) -> Outcome {
    let name = call.text(field_name(call.frame.code, "topic", "b"));
    let topic = remoting::topic(&call.server.canonical_topic(name))?;
    call.authorize("SendReplyMessage", [on_topic(&topic, Actions::PUB)])?;
    let field = |long, short| call.text(field_name(call.frame.code, long, short));
    let to = properties::parse(field("properties", "i"))
        .find(|(name, _)| *name == properties::REPLY_TO_CLIENT);
    let (_, to) = to.ok_or_else(|| Rejection::invalid("the reply has no REPLY_TO_CLIENT"))?;
    let broker = call.any_broker_group().await?;
    let host = call.store_host(&broker);

    let now = clock::wall_now().0.to_string();
    let mut text = String::new();
    let stamps = [
        (properties::REGION, properties::DEFAULT_REGION),
        (properties::TRACE_ON, "true"),
        ("PUSH_REPLY_TIME", &now),
    ];
    for (name, value) in properties::parse(field("properties", "i")).chain(stamps) {
        properties::push(&mut text, name, value);
    }
    let passed_on = FIELDS.into_iter().filter_map(|(long, short)| {
        Some((long, call.frame.field(field_name(call.frame.code, long, short))?.to_owned()))
    });
    let added = [
        ("properties", text),
        ("bornHost", call.caller.peer.to_string()),
        ("storeHost", host.to_string()),
        ("storeTimestamp", now),
    ];
    let fields = passed_on.chain(added).map(|(name, value)| (name.to_owned(), value));
    let fields = fields.collect();
    let body = call.frame.body.clone();
    let request = Some(classic::Frame {
        code: PUSH_REPLY_MESSAGE_TO_CLIENT,
        remark: String::new(),
        fields,
        body,
    });
    let relay = Relay { client_id: to.to_owned(), group: String::new(), request };
    match push(call, &broker, relay).await? {
        Some(response) if response.code == ResponseStatus::Success.code() => Ok(success()
            .with("msgId", Ticket::message_id(host, 0))
            .with(properties::REGION, properties::DEFAULT_REGION)
            .with(properties::TRACE_ON, true)
            .with("queueId", field("queueId", "e").parse::<u32>().unwrap_or_default())
            .with("queueOffset", 0)),
        Some(_) | None => {
            Err(Rejection::failed(format!("failed to push the reply to client {to}")))
        }
    }
}

/// The client's response. A leader knows only the clients that use its broker group, so the others
/// are asked too.
async fn push(
    call: &Call,
    first: &BrokerName,
    relay: Relay,
) -> Result<Option<classic::Frame>, Rejection> {
    let leaders = &call.server.leaders;
    let mut others = leaders.view().groups();
    others.retain(|group| group != first && leaders.is_available(group));
    for group in [first].into_iter().chain(&others) {
        let response = call.at(group, Operation::Relay(relay.clone())).await?.frame;
        if response.is_some() || Instant::now() >= call.caller.deadline {
            return Ok(response);
        }
    }
    Ok(None)
}
