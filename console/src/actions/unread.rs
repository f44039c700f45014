//! Gives up unread messages: `expire_unread` in the forms, and forgetting a topic.

use proto::{
    ConsumerGroup, Topic,
    admin::{GroupTopic, operation::Kind},
};

use crate::{
    http::{Params, RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    problem::Problem,
};

/// The forms suggest no value, so one that has grown old does not set it back.
pub(super) fn chosen(form: &Params) -> Result<Option<bool>, Problem> {
    form.optional("expire_unread")
}

pub(super) fn describe(plan: Plan, expire_unread: Option<bool>) -> Plan {
    match expire_unread {
        None => plan,
        Some(false) => plan.detail("Unread messages", tr("stay until they are consumed")),
        Some(true) => plan
            .warning("After the grace period, unread messages expire with their retention time, and are evicted at a size limit or on a full disk.")
            .detail("Unread messages", tr("expire like consumed ones")),
    }
}

pub(super) async fn forget_topic(ctx: &RequestContext) -> Result<Plan, Problem> {
    let group = ctx.params.required::<ConsumerGroup>("group")?.to_string();
    let topic = ctx.params.required::<Topic>("topic")?.to_string();
    let title = text("Make {0} forget {1}", &[&group, &topic]);
    let back = link("/group", &[("name", &group)]);

    let step = Step::plan(&ctx.api, Kind::ForgetTopic(GroupTopic { group, topic })).await?;
    if matches!(&step, Step::Operation(plan) if plan.is_absent()) {
        return Err(Problem::invalid(tr("the consumer group does not read this topic")));
    }

    Ok(Plan::new(title, back, step)
        .warning("Its offsets in the topic are deleted, so its unread messages can expire. This cannot be undone."))
}
