//! Users and their policies.

use std::collections::BTreeSet;

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    admin::ClusterStatusRequest,
    users::{ListUsersRequest, Record},
};

use crate::http::RequestContext;

pub(crate) async fn list(mut ctx: RequestContext) -> Response {
    if ctx.api.user().is_empty() {
        return ctx.render("users.html", context! {});
    }
    // Users belong to one cluster, and a NameServer may serve several.
    let groups = ctx.api.read(ClusterStatusRequest {}).await.groups;
    let mut clusters: BTreeSet<String> = groups.into_iter().map(|group| group.cluster).collect();
    clusters.remove("");
    if clusters.len() > 1 && ctx.api.scope.cluster.is_none() {
        ctx.api.scope.cluster = clusters.first().cloned();
    }
    let mut users = ctx.api.read(ListUsersRequest::default()).await.users;
    let matches = ctx.search();
    users.retain(|user| matches(&user.name));
    let page = context! {
        users => ctx.table("page", users, row),
        cluster => ctx.api.scope.cluster.as_deref().unwrap_or_default(),
        clusters => clusters.into_iter().collect::<Value>(),
    };
    ctx.render("users.html", page)
}

fn row(user: &Record) -> Value {
    let account = user.account.clone().unwrap_or_default();
    let policies = account.policies.iter().map(|policy| {
        context! {
            resource => &policy.resource,
            actions => policy.actions.join(", "),
            sources => policy.source_ips.join(", "),
            deny => policy.deny,
        }
    });
    context! {
        name => &user.name,
        super_user => account.super_user,
        disabled => account.disabled,
        policies => policies.collect::<Value>(),
    }
}
