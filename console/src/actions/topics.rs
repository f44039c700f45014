//! Creates, changes, purges and deletes topics.

use proto::{
    Topic,
    admin::{
        AlterSpecRequest, ClusterStatusRequest, DescribeTopicRequest, PreviewRetentionRequest,
        PurgeMessages, TopicHost, TopicInfo, TopicOptions, TopicSpec, operation::Kind,
    },
    clock::{millis, wall_now},
    units::format_size,
    v2::{MessageType, Permission},
};

use super::{specs, unread};
use crate::{
    api::Api,
    http::{RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    problem::Problem,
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
    ctx.api.find(DescribeTopicRequest { topic }, |response| response.topic).await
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
    let expire_unread = unread::chosen(form)?;
    let mut change =
        TopicSpec { topic: name.clone(), hosts: hosts(ctx).await?, ..Default::default() };

    let types = message_types().filter(|kind| form.has(kind.as_str_name()));
    change.accepts = types.map(Into::into).collect();
    if change.accepts.is_empty() {
        return Err(Problem::invalid(tr("message types: choose at least one")));
    }
    if !message_types().any(|kind| form.is_changed(kind.as_str_name())) {
        change.accepts.clear();
    }

    // A retention needs the permission Update, so a new topic has one only if the form does.
    let is_set = |field| form.is_changed(field) && (form.has("edit") || form.has(field));
    let ms = match form.text("retention") {
        "forever" => u64::MAX,
        _ => form.duration("retention")?.map_or(0, millis),
    };
    change.retention_ms = is_set("retention").then_some(ms);
    change.retention_bytes =
        is_set("retention_bytes").then_some(form.size("retention_bytes")?.unwrap_or(0));
    let limits = PreviewRetentionRequest {
        topic: name.clone(),
        ms: change.retention_ms,
        bytes: change.retention_bytes,
        ..Default::default()
    };

    if expire_unread.is_some() {
        // Without a name it applies to all broker groups of the topic, whatever the form lists.
        let options = Some(TopicOptions { expire_unread, ..Default::default() });
        change.hosts.push(TopicHost { options, ..Default::default() });
    }

    let page = link("/topic", &[("name", &name)]);
    let (title, back) = if form.has("edit") {
        ("Change topic {0}", page.clone())
    } else {
        ("Create topic {0}", "/topics".to_owned())
    };
    let request = AlterSpecRequest { topic: Some(change), ..Default::default() };
    let title = text(title, &[&name]);
    let plan = specs::plan(ctx, title, back, request).await?;
    let plan = unread::describe(plan.leading_to(page), expire_unread);

    if form.has("edit") && limits.ms.or(limits.bytes).is_some() {
        return Ok(warn_of_expiry(&ctx.api, plan, limits).await);
    }
    Ok(plan)
}

/// The changes of the queues. A broker group that an edit adds to the list gets both settings.
async fn hosts(ctx: &RequestContext) -> Result<Vec<TopicHost>, Problem> {
    let form = &ctx.params;
    let permission = Permission::from_str_name(form.text("permission"));
    let permission = permission.ok_or_else(|| Problem::invalid(tr("permission: choose one")))?;
    let queues = form.required("queues")?;

    let mut names = form.list("brokers");
    if names.is_empty() {
        let groups = ctx.api.call(ClusterStatusRequest {}).await?.groups;
        names.extend(groups.into_iter().map(|group| group.broker_name));
    }
    let listed_before = form.before().list("brokers");
    let host = |broker_name: String| {
        let is_added = form.is_changed("brokers") && !listed_before.contains(&broker_name);
        let write_queues = (is_added || form.is_changed("queues")).then_some(queues);
        let permission = (is_added || form.is_changed("permission")).then_some(permission.into());

        (write_queues.is_some() || permission.is_some()).then(|| TopicHost {
            broker_name,
            write_queues,
            permission,
            ..Default::default()
        })
    };
    Ok(names.into_iter().filter_map(host).collect())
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
    let title = text("Delete topic {0}", &[&name]);
    let back = link("/topic", &[("name", &name)]);

    Ok(Plan::new(title, back, Step::plan(&ctx.api, Kind::DeleteTopic(name)).await?)
        .leading_to("/topics".to_owned())
        .warning("Its messages and every consumer group's offsets in it are deleted. This cannot be undone. Retries and dead letters stay."))
}

pub(super) async fn purge(ctx: &RequestContext) -> Result<Plan, Problem> {
    let topic = ctx.params.required::<Topic>("topic")?.to_string();
    let before_ms = match (ctx.params.time("time")?, ctx.params.has("everything")) {
        (Some(time), false) => time,
        (None, true) => wall_now().0,
        _ => return Err(Problem::invalid(tr("give either a time, or choose all messages"))),
    };
    let title = text("Purge the messages of {0}", &[&topic]);
    let back = link("/messages", &[("topic", &topic)]);

    let purge = Kind::PurgeMessages(PurgeMessages { topic, before_ms });
    Ok(Plan::new(title, back, Step::plan(&ctx.api, purge).await?)
        .warning("The messages are deleted for every consumer group. This cannot be undone. Delayed and half messages, retries and dead letters stay.")
        .detail("Stored before", format::time_with_zone(before_ms)))
}
