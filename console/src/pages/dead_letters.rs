//! The dead-letter queues.

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    acl::Actions,
    admin::{DescribeTopicRequest, ListTopicsRequest},
    users::Permission,
};

use super::topics;
use crate::{api::for_rows, http::RequestContext};

/// A dead-letter queue's topic is this and its group's name.
const PREFIX: &str = "%DLQ%";

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let (api, matches) = (&ctx.api, ctx.search());
    let listed = api.read(ListTopicsRequest {}).await.topics;
    let groups = listed.iter().filter_map(|topic| topics::name(topic).strip_prefix(PREFIX));
    let (groups, pager) = ctx.paged("page", groups.filter(|group| matches(group)).collect());
    let rows = for_rows(groups.into_iter().map(|group| async move {
        let topic = format!("{PREFIX}{group}");
        let needed =
            [Permission::topic(&topic, Actions::GET), Permission::group(group, Actions::GET)];
        let mut count = None;
        if api.is_complete() && needed.iter().all(|permission| api.may(permission)) {
            let described = api.call(DescribeTopicRequest { topic: topic.clone() }).await;
            let described = described.map_err(|problem| api.report(problem));
            count = described.ok().map(|it| topics::retained(&it.queues));
        }
        context! { group, topic, count }
    }));
    let queues = context! { rows => rows.await.into_iter().collect::<Value>(), pager };
    ctx.render("dead_letters.html", context! { queues })
}
