//! Sends a test message, redrives dead letters, and resolves a transaction.

use std::num::NonZeroU64;

use proto::{
    ConsumerGroup, Topic, TransactionId,
    admin::{RedriveDeadLettersRequest, ResolveTransactionRequest},
    clock::wall_now,
    message::message_type,
    v2::{self, Encoding, SystemProperties},
};

use crate::{
    api::Problem,
    http::{Params, RequestContext, link},
    plan::{Plan, Step},
    view::{body, format},
};

/// Bytes of the body on the confirmation page.
const PREVIEW_BYTES: usize = 500;

pub(super) fn send(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let topic: Topic = form.required("topic")?;
    // Browsers send the line breaks of a text area as CRLF.
    let text = form.raw("body").replace("\r\n", "\n");
    if text.is_empty() {
        return Err(Problem::invalid("body: a value is required"));
    }
    let properties = form.text("properties").lines().filter(|line| !line.trim().is_empty());
    let properties = properties.map(|line| match line.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
        None => Err(Problem::invalid("properties: write NAME=VALUE on each line")),
    });
    let (now, id) = (wall_now(), hex::encode_upper(rand::random::<[u8; 16]>()));
    let due = form.duration("delay")?.map(|delay| now.plus(delay));
    let system = SystemProperties {
        message_id: id.clone(),
        tag: form.optional("tag")?,
        keys: form.text("keys").split_whitespace().map(str::to_owned).collect(),
        message_group: form.optional("message_group")?,
        priority: form.optional("priority")?,
        lite_topic: form.optional("lite_topic")?,
        delivery_timestamp: due.map(Into::into),
        born_timestamp: Some(now.into()),
        born_host: ctx.peer.ip.to_string(),
        body_encoding: Encoding::Identity.into(),
        ..SystemProperties::default()
    };
    let mut message = v2::Message {
        topic: Some(topic.to_resource()),
        user_properties: properties.collect::<Result<_, _>>()?,
        system_properties: Some(system.into()),
        body: text.clone().into(),
    };
    let kind = message_type(&message);
    message.system_properties.iter_mut().for_each(|system| system.set_message_type(kind));
    let next = match due {
        Some(_) => link("/timers", &[("topic", topic.as_str())]),
        None => link("/messages", &[("topic", topic.as_str()), ("id", &id)]),
    };
    let back = link("/topic", &[("name", topic.as_str())]);
    Ok(Plan::new(format!("Send a message to {topic}"), back, Step::Send(message))
        .leading_to(next)
        .detail("Message id", id)
        .detail("Type", kind.as_str_name())
        .detail("Tag", form.text("tag"))
        .detail("Keys", form.text("keys"))
        .detail("Message group", form.text("message_group"))
        .detail("Priority", form.text("priority"))
        .detail("Lite topic", form.text("lite_topic"))
        .detail("Due (UTC)", due.map(|due| format::time(due.0)).unwrap_or_default())
        .detail("Properties", form.text("properties"))
        .detail("Body", body::text(text.as_bytes(), PREVIEW_BYTES)))
}

pub(super) fn redrive(form: &Params) -> Result<Plan, Problem> {
    let group = form.required::<ConsumerGroup>("group")?.to_string();
    let max = form.optional::<NonZeroU64>("maximum")?.map(NonZeroU64::get);
    let to_all = form.has("all_groups");
    let mut request = RedriveDeadLettersRequest { max: max.unwrap_or(0), ..Default::default() };
    if to_all { &mut request.group } else { &mut request.only_group }.clone_from(&group);
    let title = format!("Redrive the dead letters of {group}");
    Ok(Plan::new(title, "/dead-letters".to_owned(), Step::Redrive(request))
        .leading_to(link("/group", &[("name", &group)]))
        .detail(
            "Messages",
            max.map_or("all that were not redriven before".to_owned(), |max| {
                format!("at most {max} in each broker group")
            }),
        )
        .detail(
            "Delivered to",
            if to_all { "every group that consumes their topics" } else { &group },
        ))
}

pub(super) fn resolve(form: &Params) -> Result<Plan, Problem> {
    let id = form.required::<TransactionId>("id")?.to_string();
    let (commit, verb, warning) = match form.text("outcome") {
        "commit" => {
            (true, "Commit", "Consumers receive the message, whatever its producer decided.")
        }
        "rollback" => {
            (false, "Roll back", "The message is discarded, whatever its producer decided.")
        }
        _ => return Err(Problem::invalid("outcome: expected commit or rollback")),
    };
    let title = format!("{verb} transaction {id}");
    let step = Step::Resolve(ResolveTransactionRequest { transaction_id: id, commit });
    Ok(Plan::new(title, "/transactions".to_owned(), step).warning(warning))
}
