//! Connected producers and consumers of both protocols.

use std::collections::BTreeMap;

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    admin::{Connection, ListConnectionsRequest},
    v2::ClientType,
};

use crate::http::RequestContext;

/// Classic producers have a group too.
pub(super) fn is_member(client: &Connection, group: &str) -> bool {
    client.group == group && client.client_type != i32::from(ClientType::Producer)
}

/// The lines of `ListConnections` that are about this group.
pub(super) fn conflicts<'a>(all: &'a [String], group: &str) -> impl Iterator<Item = &'a String> {
    let start = format!("consumer group {group} ");
    all.iter().filter(move |line| line.starts_with(&start))
}

pub(super) fn row(client: &Connection) -> Value {
    let kind = ClientType::try_from(client.client_type).unwrap_or_default();
    let classic_version = client.version.strip_prefix("remoting ");
    let topics: BTreeMap<_, _> = client.topics.iter().collect();
    let topics = topics.into_iter().map(|(name, filter)| context! { name, filter });
    context! {
        id => &client.client_id,
        kind => kind.as_str_name().to_lowercase().replace('_', " "),
        protocol => if classic_version.is_some() { "remoting" } else { "gRPC" },
        language => &client.language,
        version => classic_version.unwrap_or(&client.version),
        address => &client.address,
        group => &client.group,
        topics => topics.collect::<Value>(),
    }
}

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let (mut listed, matches) = (ctx.api.read(ListConnectionsRequest {}).await, ctx.search());
    listed.connections.retain(|client| {
        let texts = [&client.client_id, &client.address, &client.group];
        texts.into_iter().chain(client.topics.keys()).any(|text| matches(text))
    });
    listed.conflicts.retain(|line| matches(line));
    let page = context! {
        clients => ctx.table("page", listed.connections, row),
        conflicts => ctx.table("conflicts", listed.conflicts, |line| line.into()),
    };
    ctx.render("clients.html", page)
}
