//! Sends a test message, resends messages and dead letters, and resolves a transaction.

use std::num::NonZeroU64;

use proto::{
    ConsumerGroup, Topic, TransactionId,
    admin::{
        ReadPendingRequest, RedriveDeadLettersRequest, ResendDeadLettersRequest,
        ResendMessageRequest, ResolveTransactionRequest,
    },
    clock::wall_now,
    message::message_type,
    v2::{self, Encoding, SystemProperties},
};

use crate::{
    api::Problem,
    http::{Params, RequestContext, link},
    locale::{text, tr},
    pages::{dead_letters::selection, pending, stats::DEAD_LETTER_PREFIX},
    plan::{Plan, Step},
    view::{body, format},
};

/// Bytes of the body on the confirmation page.
const PREVIEW_BYTES: usize = 500;

pub(super) fn send(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let topic: Topic = form.required("topic")?;
    // Browsers send the line breaks of a text area as CRLF.
    let content = form.raw("body").replace("\r\n", "\n");
    if content.is_empty() {
        return Err(Problem::invalid(tr("body: a value is required")));
    }
    let properties = form.text("properties").lines().filter(|line| !line.trim().is_empty());
    let properties = properties.map(|line| match line.split_once('=') {
        Some((name, value)) => Ok((name.trim().to_owned(), value.trim().to_owned())),
        None => Err(Problem::invalid(tr("properties: write NAME=VALUE on each line"))),
    });
    let now = wall_now();
    let id = hex::encode_upper(rand::random::<[u8; 16]>());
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
        body: content.clone().into(),
    };
    let kind = message_type(&message);
    message.system_properties.iter_mut().for_each(|system| system.set_message_type(kind));
    let next = match due {
        Some(_) => link("/timers", &[("topic", topic.as_str())]),
        None => link("/messages", &[("topic", topic.as_str()), ("id", &id)]),
    };
    let back = link("/topic", &[("name", topic.as_str())]);
    let title = text("Send a message to {0}", &[&topic]);
    Ok(Plan::new(title, back, Step::Send(topic, message))
        .leading_to(next)
        .detail("Message id", id)
        .detail("Type", kind.as_str_name())
        .detail("Tag", form.text("tag"))
        .detail("Keys", form.text("keys"))
        .detail("Message group", form.text("message_group"))
        .detail("Priority", form.text("priority"))
        .detail("Lite topic", form.text("lite_topic"))
        .detail("Due", due.map(|due| format::time_with_zone(due.0)).unwrap_or_default())
        .detail("Properties", form.text("properties"))
        .detail("Body", body::text(content.as_bytes(), PREVIEW_BYTES)))
}

pub(super) fn redrive(form: &Params) -> Result<Plan, Problem> {
    let group = form.required::<ConsumerGroup>("group")?.to_string();
    let max = form.optional::<NonZeroU64>("maximum")?.map(NonZeroU64::get);
    let to_all = form.has("all_groups");
    let mut request = RedriveDeadLettersRequest { max: max.unwrap_or(0), ..Default::default() };
    if to_all { &mut request.group } else { &mut request.only_group }.clone_from(&group);
    let title = text("Redrive the dead letters of {0}", &[&group]);
    Ok(Plan::new(title, "/dead-letters".to_owned(), Step::Redrive(request))
        .leading_to(link("/group", &[("name", &group)]))
        .detail(
            "Messages",
            max.map_or(tr("all that were not resent or redriven before").to_owned(), |max| {
                text("at most {0} in each broker group", &[&max]).to_string()
            }),
        )
        .detail(
            "Delivered to",
            if to_all { tr("every consumer group of their topics") } else { &group },
        ))
}

pub(super) fn resend(form: &Params) -> Result<Plan, Problem> {
    let group = form.required::<ConsumerGroup>("group")?.to_string();
    let selected = selection(form)?;
    let count: usize = selected.values().map(Vec::len).sum();
    let lines = selected.iter().map(|(broker, offsets)| {
        format!("{broker}: {}", offsets.iter().map(u64::to_string).collect::<Vec<_>>().join(", "))
    });
    let lines = lines.collect::<Vec<_>>().join("\n");
    let mut steps = selected.into_iter().map(|(broker, offsets)| {
        let request =
            ResendDeadLettersRequest { group: group.clone(), broker_name: broker.into(), offsets };
        Step::Resend(request)
    });
    let back = link("/messages", &[("topic", &format!("{DEAD_LETTER_PREFIX}{group}"))]);
    let title = text("Resend {0} of the dead letters of {1}", &[&count, &group]);
    Ok(Plan::new(title, back, steps.next().expect("a selection is not empty"))
        .then(steps)
        .detail("Offsets", lines)
        .detail("Delivered to", &group))
}

pub(super) fn resend_message(form: &Params) -> Result<Plan, Problem> {
    let request = ResendMessageRequest {
        group: form.required::<ConsumerGroup>("group")?.to_string(),
        topic: form.required::<Topic>("topic")?.to_string(),
        broker_name: form.text("broker").to_owned(),
        queue_id: form.required("queue")?,
        offset: form.required("offset")?,
    };
    let place = ["topic", "broker", "queue", "offset"].map(|name| (name, form.text(name)));
    let title = text("Resend a message of {0} to {1}", &[&request.topic, &request.group]);
    Ok(Plan::new(title, link("/message", &place), Step::ResendMessage(request))
        .detail("Broker group", form.text("broker"))
        .detail("Queue", form.text("queue"))
        .detail("Offset", form.text("offset"))
        .detail("Delivered to", form.text("group")))
}

pub(super) async fn resolve(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let transaction: TransactionId = form.required("id")?;
    let id = transaction.to_string();
    let (commit, title, warning) = match form.text("outcome") {
        "commit" => (
            true,
            "Commit transaction {0}",
            "Consumers receive the message, whatever its producer decided.",
        ),
        "rollback" => (
            false,
            "Roll back transaction {0}",
            "The message is discarded, whatever its producer decided.",
        ),
        _ => return Err(Problem::invalid(tr("outcome: expected commit or rollback"))),
    };
    let title = text(title, &[&id]);
    let read = ReadPendingRequest {
        topic: form.text("topic").to_owned(),
        broker_name: transaction.broker.to_string(),
        transaction_ids: vec![id.clone()],
        max_body_bytes: PREVIEW_BYTES.try_into().expect("it is small"),
        ..Default::default()
    };
    let half = pending::read(&ctx.api, read).await.pop().unwrap_or_default();
    let system = half.message.as_ref().and_then(|message| message.system_properties.as_ref());

    let step = Step::Resolve(ResolveTransactionRequest { transaction_id: id, commit });
    Ok(Plan::new(title, "/transactions".to_owned(), step)
        .warning(warning)
        .detail("Topic", form.text("topic"))
        .detail("Keys", system.map(|system| system.keys.join(" ")).unwrap_or_default())
        .detail("Body", pending::preview(&half).unwrap_or_default()))
}
