//! Sends a test message, resends a stored one, and resolves a transaction.

use std::time::Duration;

use axum::http::StatusCode;
use proto::{
    ConsumerGroup, Topic, TransactionId,
    acl::Actions,
    admin::{
        ListTopicsRequest, ReadPendingRequest, ResendMessage, ResolveTransactionRequest,
        operation::Kind,
    },
    clock::wall_now,
    message::{Rules, check, check_type, message_type},
    queues::can_write,
    users::Permission,
    v2::{self, Encoding, SystemProperties},
};

use crate::{
    api::Api,
    http::{RequestContext, link},
    locale::{text, tr},
    pages::pending,
    plan::{Plan, Step},
    problem::Problem,
    view::{body, format},
};

/// Bytes of the body on the confirmation page.
const PREVIEW_BYTES: usize = 500;

pub(super) async fn send(ctx: &mut RequestContext) -> Result<Plan, Problem> {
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
    check_send(&mut ctx.api, &topic, &message).await?;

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

/// Refuses what the send would, but for the limits that the brokers' settings give.
async fn check_send(api: &mut Api, topic: &Topic, message: &v2::Message) -> Result<(), Problem> {
    if !api.may(&Permission::topic(topic.as_str(), Actions::PUB)) {
        let why = text("sending needs the permission Pub on {0}", &[topic]);
        return Err(Problem::new(StatusCode::FORBIDDEN, why));
    }
    let rules = Rules { max_body: usize::MAX, max_delay: Duration::from_secs(u32::MAX.into()) };
    check(message, &rules, wall_now()).map_err(Problem::bad_value)?;

    // A topic that is not listed may be created on use.
    api.scope.topic = Some(topic.clone());
    let listed = api.read_quietly(ListTopicsRequest {}).await.topics;
    api.scope.topic = None;
    let mut configs = listed.into_iter().filter_map(|info| info.config);
    let Some(config) = configs.find(|config| config.topic == topic.as_str()) else { return Ok(()) };

    if !v2::Permission::try_from(config.permission).is_ok_and(can_write) {
        return Err(Problem::invalid(text("the permission of {0} forbids sends", &[topic])));
    }
    let accepted: Vec<_> =
        config.accepts.iter().filter_map(|kind| (*kind).try_into().ok()).collect();
    check_type(message, &accepted).map_err(Problem::bad_value)
}

pub(super) async fn resend(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let resend = ResendMessage {
        group: form.required::<ConsumerGroup>("group")?.to_string(),
        topic: form.required::<Topic>("topic")?.to_string(),
        broker_name: form.text("broker").to_owned(),
        queue_id: form.required("queue")?,
        offset: form.required("offset")?,
        ..Default::default()
    };
    let place = ["topic", "broker", "queue", "offset"].map(|name| (name, form.text(name)));
    let title = text("Resend a message of {0} to {1}", &[&resend.topic, &resend.group]);

    let step = Step::plan(&ctx.api, Kind::ResendMessage(resend)).await?;
    Ok(Plan::new(title, link("/message", &place), step)
        .detail("Broker group", form.text("broker"))
        .detail("Queue", form.text("queue"))
        .detail("Offset", form.text("offset")))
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
