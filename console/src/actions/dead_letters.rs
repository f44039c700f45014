//! Redrives the dead letters that match a form, and resends chosen ones.

use std::num::NonZeroU64;

use proto::{
    ConsumerGroup, Topic,
    admin::{DeadLetterPlace, RedriveDeadLetters, ResendDeadLetters, Selection, operation::Kind},
};

use crate::{
    http::{RequestContext, link},
    locale::{text, tr},
    pages::{dead_letters::selection, search::filters, stats::DEAD_LETTER_PREFIX},
    plan::{Plan, Step},
    problem::Problem,
};

pub(super) async fn redrive(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let group = form.required::<ConsumerGroup>("group")?.to_string();
    let title = text("Redrive the dead letters of {0}", &[&group]);
    let next = link("/group", &[("name", &group)]);

    let wanted = filters(form, "")?;
    let redrive = RedriveDeadLetters {
        group,
        max: form.optional::<NonZeroU64>("maximum")?.map_or(0, NonZeroU64::get),
        all_groups: form.has("all_groups"),
        topic: form.optional::<Topic>("origin")?.map(|topic| topic.to_string()).unwrap_or_default(),
        selection: Some(Selection {
            from_ms: wanted.from_ms,
            until_ms: wanted.until_ms,
            tags: wanted.tags,
            key: wanted.key,
            sql: form.text("sql").to_owned(),
        }),
        rate: 0,
    };
    let step = Step::plan(&ctx.api, Kind::RedriveDeadLetters(redrive)).await?;

    let plan = Plan::new(title, "/dead-letters".to_owned(), step).leading_to(next);
    if form.has("all_groups") {
        return Ok(
            plan.warning("Consumer groups that have consumed these messages get them again.")
        );
    }
    Ok(plan)
}

pub(super) async fn resend(ctx: &RequestContext) -> Result<Plan, Problem> {
    let group = ctx.params.required::<ConsumerGroup>("group")?.to_string();
    let mut letters = Vec::new();
    for (broker, offsets) in selection(&ctx.params)? {
        let place = |offset| DeadLetterPlace { broker_name: broker.to_owned(), offset };
        letters.extend(offsets.into_iter().map(place));
    }

    let back = link("/messages", &[("topic", &format!("{DEAD_LETTER_PREFIX}{group}"))]);
    let title = text("Resend {0} of the dead letters of {1}", &[&letters.len(), &group]);
    let resend = Kind::ResendDeadLetters(ResendDeadLetters { group, letters });
    Ok(Plan::new(title, back, Step::plan(&ctx.api, resend).await?)
        .detail("Left out", tr("any that were resent before, or have expired")))
}
