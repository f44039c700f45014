//! Creates, changes and deletes consumer groups.

use humantime_serde::re::humantime;
use proto::{
    ConsumerGroup,
    admin::{GroupConfig, ListGroupsRequest, PutGroupRequest, SwitchGroup, change_request::Change},
    clock::millis,
};

use crate::{
    api::Problem,
    http::{Params, RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    view::format,
};

/// The form's default: RocketMQ's 16 retries.
const DEFAULT_ATTEMPTS: u32 = 17;

async fn find(ctx: &mut RequestContext) -> Result<Option<GroupConfig>, Problem> {
    let name: ConsumerGroup = ctx.params.required("name")?;
    ctx.api.scope.group = Some(name.clone());
    let groups = ctx.api.call(ListGroupsRequest {}).await?.groups;
    Ok(groups.into_iter().find(|config| config.group == name.as_str()))
}

fn steps(config: &GroupConfig) -> String {
    config.backoff_ms.iter().map(|ms| format::duration(*ms)).collect::<Vec<_>>().join(" ")
}

pub(super) async fn fill(ctx: &mut RequestContext) -> Result<(), Problem> {
    let config = match ctx.params.has("edit") {
        true => find(ctx)
            .await?
            .ok_or_else(|| Problem::invalid(tr("there is no such consumer group")))?,
        false => GroupConfig { max_attempts: DEFAULT_ATTEMPTS, ..GroupConfig::default() },
    };
    let form = &mut ctx.params;
    form.set("max_attempts", config.max_attempts);
    form.set("backoff", steps(&config));
    form.check("fifo", config.fifo);
    form.check("disabled", config.disabled);
    Ok(())
}

pub(super) async fn put(ctx: &mut RequestContext) -> Result<Plan, Problem> {
    let (existing, form) = (find(ctx).await?, &ctx.params);
    let name = form.text("name").to_owned();
    let page = link("/group", &[("name", &name)]);
    let (title, back) = match existing {
        Some(_) if form.has("edit") => ("Change consumer group {0}", page.clone()),
        Some(_) => return Err(Problem::invalid(text("consumer group {0} exists", &[&name]))),
        None => ("Create consumer group {0}", "/groups".to_owned()),
    };
    let before = existing.unwrap_or_default();
    let enabled = !form.has("disabled");
    let switch = (enabled == before.disabled)
        .then(|| Change::SwitchGroup(SwitchGroup { group: name.clone(), enabled, version: 0 }));
    let mut config = GroupConfig {
        group: name.clone(),
        fifo: form.has("fifo"),
        max_attempts: form.required::<std::num::NonZeroU32>("max_attempts")?.get(),
        version: 0,
        switch_version: 0,
        ..before
    };
    if form.has("backoff") {
        let step = |text: &String| humantime::parse_duration(text).map(millis);
        let parsed: Result<_, _> = form.list("backoff").iter().map(step).collect();
        config.backoff_ms =
            parsed.map_err(|error| Problem::invalid(format!("backoff: {error}")))?;
        config.exponential_backoff = None;
    }
    let step = Step::PutGroup(PutGroupRequest { config: Some(config.clone()) });
    Ok(Plan::new(text(title, &[&name]), back, step)
        .then(switch.map(Step::Change))
        .leading_to(page)
        .detail("Delivery order", if config.fifo { "FIFO" } else { tr("concurrent") })
        .detail("Maximum attempts", config.max_attempts)
        .detail("Retry backoff", steps(&config))
        .detail("Delivery", if enabled { tr("enabled") } else { tr("disabled") }))
}

pub(super) fn delete(form: &Params) -> Result<Plan, Problem> {
    let name = form.required::<ConsumerGroup>("name")?.to_string();
    let title = text("Delete consumer group {0}", &[&name]);
    Ok(Plan::new(
        title,
        link("/group", &[("name", &name)]),
        Step::Change(Change::DeleteGroup(name)),
    )
    .leading_to("/groups".to_owned())
    .warning("Its offsets are deleted. Consumers that go on start at the oldest retained message."))
}
