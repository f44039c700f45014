//! Creates, changes and deletes consumer groups.

use humantime_serde::re::humantime;
use proto::{
    ConsumerGroup,
    admin::{
        AlterSpecRequest, GroupConfig, GroupSpec, ListGroupsRequest, RetryBackoff,
        change_request::Change,
    },
    clock::millis,
    spec::DEFAULT_ATTEMPTS,
};

use super::unread;
use crate::{
    api::Problem,
    http::{Params, RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    view::format,
};

async fn find(ctx: &mut RequestContext) -> Result<Option<GroupConfig>, Problem> {
    let name: ConsumerGroup = ctx.params.required("name")?;
    ctx.api.scope.group = Some(name.clone());
    let groups = ctx.api.call(ListGroupsRequest {}).await?.groups;
    Ok(groups.into_iter().find(|config| config.group == name.as_str()))
}

fn steps(backoff_ms: &[u64]) -> String {
    backoff_ms.iter().map(|ms| format::duration(*ms)).collect::<Vec<_>>().join(" ")
}

pub(super) async fn fill(ctx: &mut RequestContext) -> Result<(), Problem> {
    let config = if ctx.params.has("edit") {
        find(ctx).await?.ok_or_else(|| Problem::invalid(tr("there is no such consumer group")))?
    } else {
        GroupConfig { max_attempts: DEFAULT_ATTEMPTS, ..GroupConfig::default() }
    };
    let form = &mut ctx.params;
    form.set("max_attempts", config.max_attempts);
    form.set("backoff", steps(&config.backoff_ms));
    form.check("fifo", config.fifo);
    form.check("disabled", config.disabled);
    Ok(())
}

pub(super) async fn put(ctx: &mut RequestContext) -> Result<Plan, Problem> {
    let existing = find(ctx).await?;
    let form = &ctx.params;
    let name = form.text("name").to_owned();
    let page = link("/group", &[("name", &name)]);
    let (title, back) = match existing {
        Some(_) if form.has("edit") => ("Change consumer group {0}", page.clone()),
        Some(_) => return Err(Problem::invalid(text("consumer group {0} exists", &[&name]))),
        None => ("Create consumer group {0}", "/groups".to_owned()),
    };
    let before = existing.unwrap_or_default();
    let enabled = !form.has("disabled");
    let fifo = form.has("fifo");
    let max_attempts = form.required::<std::num::NonZeroU32>("max_attempts")?.get();
    let ignore_order = form.optional("ignore_order")?;
    let expire_unread = unread::chosen(form)?;
    let mut change = GroupSpec {
        group: name.clone(),
        enabled: (enabled == before.disabled).then_some(enabled),
        fifo: Some(fifo),
        max_attempts: Some(max_attempts),
        ignore_order,
        expire_unread,
        ..Default::default()
    };
    if form.has("backoff") {
        let step = |text: &String| humantime::parse_duration(text).map(millis);
        let parsed: Result<_, _> = form.list("backoff").iter().map(step).collect();
        let backoff = change.backoff.insert(RetryBackoff::default());
        backoff.steps_ms = parsed.map_err(|error| Problem::invalid(format!("backoff: {error}")))?;
    }
    let backoff =
        steps(change.backoff.as_ref().map_or(&before.backoff_ms, |backoff| &backoff.steps_ms));
    let request = AlterSpecRequest {
        group: Some(change),
        create_only: !form.has("edit"),
        ..Default::default()
    };
    let order = match (fifo, ignore_order) {
        (true, _) => "FIFO",
        (false, Some(true)) => tr("concurrent"),
        (false, None) if form.has("edit") && !before.fifo => tr("unchanged"),
        (false, _) => tr("FIFO topics in order"),
    };
    let plan = Plan::new(text(title, &[&name]), back, Step::Alter(request.into()))
        .leading_to(page)
        .detail("Delivery order", order)
        .detail("Maximum attempts", max_attempts)
        .detail("Retry backoff", backoff)
        .detail("Delivery", if enabled { tr("enabled") } else { tr("disabled") });
    Ok(unread::describe(plan, expire_unread))
}

pub(super) fn delete(form: &Params) -> Result<Plan, Problem> {
    let name = form.required::<ConsumerGroup>("name")?.to_string();
    let title = text("Delete consumer group {0}", &[&name]);
    Ok(Plan::new(
        title,
        link("/group", &[("name", &name)]),
        Step::Delete(Change::DeleteGroup(name)),
    )
    .leading_to("/groups".to_owned())
    .warning("Its offsets are deleted, so its unread messages can expire. Consumers that go on start at the oldest retained message. Its retries and dead letters stay, the dead letters until they are discarded."))
}
