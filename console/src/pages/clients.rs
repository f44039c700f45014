//! Connected producers and consumers of both protocols.

use std::collections::BTreeMap;

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    admin::{Connection, LimitedKind, ListConnectionsRequest},
    remoting::version_name,
    v2::ClientType,
};

use super::{quotas::Quotas, stats::RETRY_PREFIX};
use crate::{
    http::RequestContext,
    locale::{msgid, text},
};

/// The version of a classic client is this and an ordinal.
const CLASSIC: &str = "remoting ";

/// Classic producers have a group too.
pub(super) fn is_member(client: &Connection, group: &str) -> bool {
    client.group == group && client.client_type != i32::from(ClientType::Producer)
}

/// It sets its own limit of attempts.
pub(super) fn is_classic_push(client: &Connection) -> bool {
    client.version.starts_with(CLASSIC) && client.client_type == i32::from(ClientType::PushConsumer)
}

/// Whether it is a gRPC consumer that receives from every queue of the topic.
pub(super) fn pops(client: &Connection, topic: &str) -> bool {
    !client.version.starts_with(CLASSIC)
        && client.client_type != i32::from(ClientType::PullConsumer)
        && client.topics.contains_key(topic)
}

fn kind_name(kind: ClientType) -> &'static str {
    match kind {
        ClientType::Producer => msgid("producer"),
        ClientType::PushConsumer => msgid("push consumer"),
        ClientType::SimpleConsumer => msgid("simple consumer"),
        ClientType::PullConsumer => msgid("pull consumer"),
        ClientType::LitePushConsumer => msgid("lite push consumer"),
        ClientType::LiteSimpleConsumer => msgid("lite simple consumer"),
        ClientType::Unspecified => msgid("unknown"),
    }
}

/// Only the Java client is numbered like RocketMQ. The others name a version whose protocol they use.
fn version(language: &str, ordinal: &str) -> String {
    match ordinal.parse().ok().and_then(version_name) {
        Some(name) if language == "JAVA" => name,
        name => text("protocol {0}", &[&name.as_deref().unwrap_or(ordinal)]).to_string(),
    }
}

pub(super) fn row(client: &Connection, quotas: &Quotas) -> Value {
    let kind = ClientType::try_from(client.client_type).unwrap_or_default();
    let classic_version = client.version.strip_prefix(CLASSIC);
    let topics: BTreeMap<_, _> =
        client.topics.iter().filter(|(name, _)| !name.starts_with(RETRY_PREFIX)).collect();
    let topics = topics.into_iter().map(|(name, filter)| context! { name, filter });
    context! {
        id => &client.client_id,
        kind => kind_name(kind),
        protocol => if classic_version.is_some() { "remoting" } else { "gRPC" },
        language => &client.language,
        version => classic_version
            .map_or_else(|| client.version.clone(), |number| version(&client.language, number)),
        address => &client.address,
        group => &client.group,
        user => &client.user,
        quota => quotas.limits(LimitedKind::Client, &client.client_id),
        user_quota => quotas.limits(LimitedKind::User, &client.user),
        topics => topics.collect::<Value>(),
    }
}

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let (mut listed, quotas) =
        join!(ctx.api.read(ListConnectionsRequest {}), Quotas::read(&ctx.api));
    let matches = ctx.search();
    listed.connections.retain(|client| {
        let texts = [&client.client_id, &client.address, &client.group];
        texts.into_iter().chain(client.topics.keys()).any(|text| matches(text))
    });
    listed.conflicts.retain(|line| matches(line));
    let page = context! {
        clients => ctx.table("page", listed.connections, |client| row(client, &quotas)),
        conflicts => ctx.table("conflicts", listed.conflicts, |line| line.into()),
    };
    ctx.render("clients.html", page)
}
