//! Creates, changes and deletes consumer groups.

use std::num::NonZeroU32;

use proto::{
    ConsumerGroup,
    admin::{
        AlterSpecRequest, GroupConfig, GroupSpec, LaneSpec, ListGroupsRequest, RetryBackoff,
        operation::Kind,
    },
    clock::millis,
    spec::DEFAULT_ATTEMPTS,
    units::parse_duration,
};

use super::{specs, unread};
use crate::{
    http::{Params, RequestContext, link},
    locale::{text, tr},
    pages::groups::spec,
    plan::{Plan, Step},
    problem::Problem,
    view::format,
};

async fn find(ctx: &mut RequestContext) -> Result<Option<GroupConfig>, Problem> {
    let name: ConsumerGroup = ctx.params.required("name")?;
    ctx.api.scope.group = Some(name.clone());
    let is_named = |config: &GroupConfig| config.group == name.as_str();
    ctx.api.find(ListGroupsRequest {}, |listed| listed.groups.into_iter().find(is_named)).await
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
    let lane =
        if config.group.is_empty() { None } else { spec(&ctx.api, &config.group).await.lane };

    let form = &mut ctx.params;
    if let Some(lane) = lane {
        form.set("lane_of", &lane.base);
        form.set("lane_filter", lane.filter());
        form.set("lane_percent", lane.percent.map(|share| share.to_string()).unwrap_or_default());
        form.set("lane_fallback", format::duration(lane.fallback_ms()));
    }
    form.set("max_attempts", config.max_attempts);
    form.set("backoff", steps(&config.backoff_ms));
    form.check("fifo", config.fifo);
    form.check("disabled", config.disabled);
    Ok(())
}

pub(super) async fn put(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let name = form.required::<ConsumerGroup>("name")?.to_string();
    let max_attempts = form.required::<NonZeroU32>("max_attempts")?.get();
    let expire_unread = unread::chosen(form)?;

    let mut change = GroupSpec {
        group: name.clone(),
        // Enabling needs the permission Update, and a new consumer group is enabled anyway.
        enabled: form
            .changed_flag("disabled")
            .filter(|off| *off || form.has("edit"))
            .map(|off| !off),
        fifo: form.changed_flag("fifo"),
        max_attempts: form.is_changed("max_attempts").then_some(max_attempts),
        ignore_order: form.optional("ignore_order")?,
        expire_unread,
        lane: lane_change(form)?,
        ..Default::default()
    };
    if form.has("backoff") && form.is_changed("backoff") {
        let steps = form.list("backoff").into_iter().map(|step| parse_duration(&step).map(millis));
        let steps = steps.collect::<Result<_, _>>();
        let steps_ms = steps.map_err(|error| Problem::bad_value(format!("backoff: {error}")))?;
        change.backoff = Some(RetryBackoff { steps_ms, exponential: None });
    }

    let page = link("/group", &[("name", &name)]);
    let (title, back) = if form.has("edit") {
        ("Change consumer group {0}", page.clone())
    } else {
        ("Create consumer group {0}", "/groups".to_owned())
    };
    let request = AlterSpecRequest { group: Some(change), ..Default::default() };
    let title = text(title, &[&name]);
    let plan = specs::plan(ctx, title, back, request).await?;
    Ok(unread::describe(plan.leading_to(page), expire_unread))
}

fn lane_change(form: &Params) -> Result<Option<LaneSpec>, Problem> {
    let lane = LaneSpec {
        base: form.text("lane_of").to_owned(),
        filter: form.optional("lane_filter")?,
        percent: form.optional("lane_percent")?,
        fallback_ms: form.duration("lane_fallback")?.map(millis),
    };

    let fields = ["lane_of", "lane_filter", "lane_percent", "lane_fallback"];
    let is_changed = fields.into_iter().any(|field| form.is_changed(field));
    Ok(Some(lane).filter(|lane| is_changed && *lane != LaneSpec::default()))
}

pub(super) async fn delete(ctx: &RequestContext) -> Result<Plan, Problem> {
    let name = ctx.params.required::<ConsumerGroup>("name")?.to_string();
    let title = text("Delete consumer group {0}", &[&name]);
    let back = link("/group", &[("name", &name)]);

    let is_lane = spec(&ctx.api, &name).await.lane.is_some();
    let plan = Plan::new(title, back, Step::plan(&ctx.api, Kind::DeleteGroup(name)).await?);
    let plan = plan.leading_to("/groups".to_owned());

    Ok(if is_lane {
        plan.warning("The lane's unfinished messages and retries go to its base. Members that still run are refused.")
    } else {
        plan.warning("Its offsets are deleted, so its unread messages can expire. Consumers that go on start at the oldest retained message. Its retries and dead letters stay, the dead letters until they are discarded.")
    })
}
