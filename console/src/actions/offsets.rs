//! Resets a consumer group's offsets.

use std::time::Duration;

use proto::{
    ConsumerGroup, Topic,
    admin::{
        ResetOffsets, SkipRetries, message_count::Kind::Retries, operation::Kind, reset_offsets::To,
    },
};
use raftmq_admin::Summary;

use crate::{
    api::Api,
    http::{RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    problem::Problem,
    view::format,
};

pub(super) async fn reset(ctx: &RequestContext) -> Result<Plan, Problem> {
    let api = &ctx.api;
    let form = &ctx.params;
    let group = form.required::<ConsumerGroup>("group")?.to_string();
    let topic = form.required::<Topic>("topic")?.to_string();
    let broker = form.text("broker");
    let queue_id = form.optional::<u32>("queue")?;
    let (to, title, target) = match (form.text("to"), form.time("time")?, form.optional("offset")?)
    {
        ("begin", ..) => {
            (To::Begin(true), "Reset {0} in {1} to the oldest retained message", String::new())
        }
        ("end", ..) => (To::End(true), "Reset {0} in {1} to the end", String::new()),
        ("time", Some(ms), _) => {
            (To::TimeMs(ms), "Reset {0} in {1} to {2}", format::time_with_zone(ms))
        }
        ("offset", _, Some(offset)) => {
            (To::Offset(offset), "Reset {0} in {1} to offset {2}", format!("{offset}"))
        }
        ("time", ..) => return Err(Problem::invalid(tr("time: a value is required"))),
        ("offset", ..) => return Err(Problem::invalid(tr("offset: a value is required"))),
        _ => return Err(Problem::invalid(tr("choose where to reset to"))),
    };
    let title = text(title, &[&group, &topic, &target]);
    let back = link("/group", &[("name", &group)]);

    let reset =
        ResetOffsets { group, topic, broker_name: broker.to_owned(), queue_id, to: Some(to) };
    let (step, retries) = futures::join!(
        Step::plan(api, Kind::ResetOffsets(reset.clone())),
        pending_retries(api, reset)
    );
    Ok(Plan::new(title, back, step?)
        .warning("Deliveries in flight end. Running consumers continue at the new offsets.")
        .detail("Retries of classic consumers", retries))
}

/// A sentence about the retries that the reset leaves; empty if there are none.
async fn pending_retries(api: &Api, reset: ResetOffsets) -> String {
    let ResetOffsets { group, topic, broker_name, .. } = reset;
    let skip = Kind::SkipRetries(SkipRetries { group: group.clone(), topic, broker_name });
    let plan = Box::pin(Summary::dry_run(api, skip, Duration::ZERO)).await;
    let Some(plan) = plan.ok().filter(|plan| plan.error().is_none()) else {
        return tr("They could not be counted. Any that are pending go on.").to_owned();
    };

    let count = match plan.count(Retries, &group) {
        count if plan.is_incomplete() => format!("≥ {count}"),
        0 => return String::new(),
        count => count.to_string(),
    };
    text("{0} go on. To skip them too, use mqadmin with --skipRetries.", &[&count]).to_string()
}
