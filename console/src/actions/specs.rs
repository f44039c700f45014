//! The plan of a change of a topic or a consumer group, from a dry run of that change.

use proto::admin::{AlterSpecRequest, SpecDifference};

use crate::{
    http::RequestContext,
    locale::{Text, tr},
    plan::{Alteration, Plan, Step},
    problem::Problem,
};

/// `request` has only the topic or the consumer group.
pub(super) async fn plan(
    ctx: &RequestContext,
    title: Text,
    back: String,
    mut request: AlterSpecRequest,
) -> Result<Plan, Problem> {
    request.update_only = ctx.params.has("edit");
    request.create_only = !request.update_only;

    // Only a change of the queues or the types needs every broker group of its topic.
    let needs_all = request
        .topic
        .as_ref()
        .is_some_and(|topic| !topic.hosts.is_empty() || !topic.accepts.is_empty());
    let dry_run = AlterSpecRequest { dry_run: true, ..request.clone() };
    let alteration = Alteration { request, known_hosts: ctx.params.before().list("brokers") };
    alteration.check_hosts(&ctx.api).await?;

    let checked = match ctx.api.call(dry_run).await {
        Err(problem) if !needs_all && !problem.unreached.is_empty() => {
            return Ok(Plan::new(title, back, Step::Alter(alteration.into()))
                .warning("The change could not be checked. The broker groups that respond will store it, and pass it on to the others later.")
                .detail("Reason", problem.message));
        }
        checked => checked?,
    };

    let line = |SpecDifference { key, old, new }: &SpecDifference| {
        let [old, new] = [old, new].map(|value| value.as_deref().unwrap_or(tr("not set")));
        if checked.created { format!("{key}: {new}") } else { format!("{key}: {old} → {new}") }
    };
    let mut changes = Vec::from_iter(checked.differences.iter().map(line)).join("\n");
    if changes.is_empty() && !checked.created {
        tr("Nothing to change.").clone_into(&mut changes);
    }

    let plan = Plan::new(title, back, Step::Alter(alteration.into())).detail("Settings", changes);
    if checked.order_warning.is_empty() {
        return Ok(plan);
    }
    Ok(plan.warning("This change can reorder messages.").detail("Order", checked.order_warning))
}
