//! Users and their policies.

use std::collections::BTreeSet;

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    admin::ClusterStatusRequest,
    users::{ListUsersRequest, Record},
};

use crate::http::Visit;

pub(crate) async fn list(mut visit: Visit) -> Response {
    if visit.api.user().is_empty() {
        return visit.render("users.html", context! {});
    }
    // Users belong to one cluster, and a NameServer may serve several.
    let groups = visit.api.read(ClusterStatusRequest {}).await.groups;
    let mut clusters: BTreeSet<String> = groups.into_iter().map(|group| group.cluster).collect();
    clusters.remove("");
    if clusters.len() > 1 && visit.api.scope.cluster.is_none() {
        visit.api.scope.cluster = clusters.first().cloned();
    }
    let mut users = visit.api.read(ListUsersRequest::default()).await.users;
    let matches = visit.search();
    users.retain(|user| matches(&user.name));
    let page = context! {
        users => visit.table("page", users, row),
        cluster => visit.api.scope.cluster.as_deref().unwrap_or_default(),
        clusters => clusters.into_iter().collect::<Value>(),
    };
    visit.render("users.html", page)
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
