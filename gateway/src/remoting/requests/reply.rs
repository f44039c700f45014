//! Request-reply: a consumer's reply goes to the producer that waits for it, and is not stored.

use proto::{
    acl::Actions,
    classic::{self, Relay, request::Operation},
    clock,
    remoting::{self, Ticket, properties},
};

use super::send::name;
use crate::{
    remoting::{
        call::{Call, Outcome, on_topic, success},
        request_code::PUSH_REPLY_MESSAGE_TO_CLIENT,
    },
    status::remoting::{Rejection, SUCCESS},
};

/// Long and short names of the fields that are passed on.
const FIELDS: [(&str, &str); 9] = [
    ("producerGroup", "a"),
    ("topic", "b"),
    ("defaultTopic", "c"),
    ("defaultTopicQueueNums", "d"),
    ("queueId", "e"),
    ("sysFlag", "f"),
    ("bornTimestamp", "g"),
    ("flag", "h"),
    ("properties", "i"),
];

pub(in crate::remoting) async fn reply(call: &mut Call) -> Outcome {
    let topic = remoting::topic(call.text(name(&call.frame, "topic", "b")))?;
    call.authorize("SendReplyMessage", [on_topic(&topic, Actions::PUB)])?;
    let field = |long, short| call.text(name(&call.frame, long, short));
    let to = properties::parse(field("properties", "i"))
        .find(|(name, _)| *name == properties::REPLY_TO_CLIENT);
    let (_, to) = to.ok_or_else(|| Rejection::invalid("the reply has no REPLY_TO_CLIENT"))?;
    let broker = call.any_broker_group().await?;
    let host = call.store_host(&broker);

    let passed_on = FIELDS.map(|(long, short)| (long, field(long, short).to_owned()));
    let added = [
        ("bornHost", call.caller.peer.to_string()),
        ("storeHost", host.to_string()),
        ("storeTimestamp", clock::wall_now().0.to_string()),
    ];
    let fields = passed_on.into_iter().chain(added).map(|(name, value)| (name.to_owned(), value));
    let (fields, body) = (fields.collect(), call.frame.body.clone());
    let request = Some(classic::Frame {
        code: PUSH_REPLY_MESSAGE_TO_CLIENT,
        remark: String::new(),
        fields,
        body,
    });
    let relay = Relay { client_id: to.to_owned(), group: String::new(), request };
    match call.at(&broker, Operation::Relay(relay)).await?.frame {
        Some(response) if response.code == SUCCESS => Ok(success()
            .with("msgId", Ticket::message_id(host, 0))
            .with("queueId", 0)
            .with("queueOffset", 0)),
        Some(_) | None => {
            Err(Rejection::failed(format!("failed to push the reply to client {to}")))
        }
    }
}
