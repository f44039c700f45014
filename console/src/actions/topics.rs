//! Creates, changes, purges and deletes topics.

use proto::{
    Topic,
    admin::{
        AlterSpecRequest, ClusterStatusRequest, DescribeTopicRequest, PreviewRetentionRequest,
        PurgeMessagesRequest, TopicHost, TopicInfo, TopicOptions, TopicSpec,
        change_request::Change,
    },
    clock::{millis, wall_now},
    units::format_size,
    v2::{MessageType, Permission},
};

use super::unread;
use crate::{
    api::{Api, Problem},
    http::{RequestContext, link},
    locale::{text, tr},
    pages::topics::retained,
    plan::{Plan, Step},
    view::format,
};

/// Queues in each broker group that the form suggests.
const DEFAULT_QUEUES: u32 = 8;

pub(super) fn message_types() -> impl Iterator<Item = MessageType> {
    (1..).map_while(|number| MessageType::try_from(number).ok())
}

/// The existing topic, if the form edits one.
async fn existing(ctx: &RequestContext) -> Result<Option<TopicInfo>, Problem> {
    if !ctx.params.has("edit") {
        return Ok(None);
    }
    let topic = ctx.params.text("name").to_owned();
    Ok(ctx.api.call(DescribeTopicRequest { topic }).await?.topic)
}

pub(super) async fn fill(ctx: &mut RequestContext) -> Result<(), Problem> {
    let existing = existing(ctx).await?;
    let form = &mut ctx.params;
    let Some(topic) = existing else {
        form.set("queues", DEFAULT_QUEUES);
        form.check(MessageType::Normal.as_str_name(), true);
        return Ok(());
    };
    let config = topic.config.unwrap_or_default();
    // Broker groups with another number of queues are left out, so that they keep it.
    let hosts = topic.placement.iter().filter(|place| place.queues == config.queues);
    form.set("brokers", hosts.map(|place| &*place.broker_name).collect::<Vec<_>>().join(", "));
    form.set("queues", config.queues);
    form.set(
        "permission",
        Permission::try_from(config.permission).unwrap_or_default().as_str_name(),
    );
    form.set("retention", format::retention(topic.retention_ms));
    if topic.retention_bytes > 0 {
        form.set("retention_bytes", format_size(topic.retention_bytes));
    }
    format::message_types(&config.accepts).iter().for_each(|kind| form.check(kind, true));
    Ok(())
}

pub(super) async fn put(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let name = form.required::<Topic>("name")?.to_string();
    let permission = Permission::from_str_name(form.text("permission"));
    let permission = permission.ok_or_else(|| Problem::invalid(tr("permission: choose one")))?;
    let types = message_types().filter(|kind| form.has(kind.as_str_name()));
    let types: Vec<i32> = types.map(Into::into).collect();
    if types.is_empty() {
        return Err(Problem::invalid(tr("message types: choose at least one")));
    }
    let ms = match form.text("retention") {
        "forever" => u64::MAX,
        _ => form.duration("retention")?.map_or(0, millis),
    };
    let bytes = form.size("retention_bytes")?.unwrap_or(0);
    let queues = form.required("queues")?;
    let broker_names = form.list("brokers");

    let existing = existing(ctx).await?;
    let create_only = existing.is_none();
    let before = existing.unwrap_or_default();
    let sets_retention = (ms, bytes) != (before.retention_ms, before.retention_bytes);
    let mut change = TopicSpec {
        topic: name.clone(),
        accepts: types.clone(),
        retention_ms: sets_retention.then_some(ms),
        retention_bytes: sets_retention.then_some(bytes),
        ..Default::default()
    };
    let hosts =
        if broker_names.is_empty() { all_brokers(ctx).await? } else { broker_names.clone() };
    for broker_name in hosts {
        let host = TopicHost {
            broker_name,
            write_queues: Some(queues),
            permission: Some(permission.into()),
            ..Default::default()
        };
        change.hosts.push(host);
    }

    let expire_unread = unread::chosen(form)?;
    if expire_unread.is_some() {
        // Without a name it applies to all broker groups of the topic, whatever the form lists.
        let options = Some(TopicOptions { expire_unread, ..Default::default() });
        change.hosts.push(TopicHost { options, ..Default::default() });
    }

    let page = link("/topic", &[("name", &name)]);
    let (title, back) = if create_only {
        ("Create topic {0}", "/topics".to_owned())
    } else {
        ("Change topic {0}", page.clone())
    };
    let brokers =
        if broker_names.is_empty() { tr("all").to_owned() } else { broker_names.join(", ") };
    let request = AlterSpecRequest { topic: Some(change), create_only, ..Default::default() };
    let order_warning =
        if create_only { String::new() } else { order_warning(&ctx.api, request.clone()).await };
    let plan = Plan::new(text(title, &[&name]), back, Step::Alter(request.into()))
        .leading_to(page)
        .detail("Broker groups", brokers)
        .detail("Queues in each", queues)
        .detail("Message types", format::message_types(&types).join(", "))
        .detail("Permission", format::permission(permission.into()))
        .detail(
            "Retention",
            if ms == 0 { tr("broker default").into() } else { format::retention(ms) },
        )
        .detail("Size limit", if bytes == 0 { tr("none").into() } else { format::bytes(bytes) });
    let plan = if order_warning.is_empty() {
        plan
    } else {
        plan.warning("This change can reorder messages.").detail("Order", order_warning)
    };
    let plan = unread::describe(plan, expire_unread);
    if create_only || !sets_retention {
        return Ok(plan);
    }
    let preview = PreviewRetentionRequest {
        topic: name,
        ms: Some(ms),
        bytes: (bytes != before.retention_bytes).then_some(bytes),
        ..Default::default()
    };
    Ok(warn_of_expiry(&ctx.api, plan, preview).await)
}

/// A dry run that fails has none: the change itself then reports why.
async fn order_warning(api: &Api, mut request: AlterSpecRequest) -> String {
    request.dry_run = true;
    api.call(request).await.map(|response| response.order_warning).unwrap_or_default()
}

async fn all_brokers(ctx: &RequestContext) -> Result<Vec<String>, Problem> {
    let groups = ctx.api.call(ClusterStatusRequest {}).await?.groups;
    Ok(groups.into_iter().map(|group| group.broker_name).collect())
}

async fn warn_of_expiry(api: &Api, plan: Plan, request: PreviewRetentionRequest) -> Plan {
    let Ok(preview) = api.call(request).await else {
        return plan.warning("This change may delete unread messages. They could not be counted.");
    };
    let about = if preview.is_estimate { "≈ " } else { "" };
    match preview.unread.values().sum::<u64>() {
        0 => plan,
        unread => plan
            .warning("This change deletes unread messages that no consumer group waits for. Setting it back within the grace period loses nothing.")
            .detail("Unread messages that expire", format!("{about}{}", format::number(unread)))
            .detail("Grace period", format::duration(preview.grace_ms)),
    }
}

pub(super) async fn delete(ctx: &RequestContext) -> Result<Plan, Problem> {
    let name = ctx.params.required::<Topic>("name")?.to_string();
    let queues = ctx.api.call(DescribeTopicRequest { topic: name.clone() }).await?.queues;
    let title = text("Delete topic {0}", &[&name]);
    let back = link("/topic", &[("name", &name)]);
    Ok(Plan::new(title, back, Step::Delete(Change::DeleteTopic(name)))
        .leading_to("/topics".to_owned())
        .warning("Its messages and every consumer group's offsets in it are deleted. This cannot be undone. Retries and dead letters stay.")
        .detail("Messages", format::number(retained(&queues))))
}

pub(super) async fn purge(ctx: &RequestContext) -> Result<Plan, Problem> {
    let name = ctx.params.required::<Topic>("topic")?.to_string();
    let request = PurgeMessagesRequest {
        topic: name.clone(),
        before_ms: match (ctx.params.time("time")?, ctx.params.has("everything")) {
            (Some(time), false) => time,
            (None, true) => wall_now().0,
            _ => return Err(Problem::invalid(tr("give either a time, or choose all messages"))),
        },
        ..Default::default()
    };
    let mut count = request.clone();
    count.dry_run = true;
    let count = ctx.api.call(count).await?;
    let at_least = if count.has_more { "≥ " } else { "" };
    let before = format::time_with_zone(request.before_ms);
    let title = text("Purge the messages of {0}", &[&name]);
    Ok(Plan::new(title, link("/messages", &[("topic", &name)]), Step::Purge(request))
        .warning("The messages are deleted for every consumer group. This cannot be undone. Delayed and half messages, retries and dead letters stay.")
        .detail("Stored before", before)
        .detail("Messages", format!("{at_least}{}", format::number(count.messages)))
        .detail("Unread by the slowest consumer group", format::number(count.unread)))
}
