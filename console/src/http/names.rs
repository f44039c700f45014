//! Reports a topic or consumer group in a request that does not exist, with the nearest name.

use proto::{
    ConsumerGroup, Topic,
    acl::Actions,
    admin::{GroupProgressRequest, ListConnectionsRequest, ListGroupsRequest, ListTopicsRequest},
    name::owning_group,
    text::nearest,
    users::Permission,
};

use super::params::Params;
use crate::{
    api::{Api, Problem, Rpc, STATUS_TIMEOUT},
    locale::text,
};

/// The page is still rendered below the error, so that its form can be corrected.
pub(super) async fn check(api: &mut Api, path: &str, params: &Params) {
    let (topic, group) = match path {
        "/topic" => (params.text("name"), ""),
        "/group" => ("", params.text("name")),
        "/messages" | "/message" | "/timers" | "/transactions" => (params.text("topic"), ""),
        "/lite-topics" | "/actions/reset" => (params.text("topic"), params.text("group")),
        "/actions/redrive" => ("", params.text("group")),
        _ => return,
    };
    let problems = [missing_topic(api, topic).await, missing_group(api, group).await];
    problems.into_iter().flatten().for_each(|problem| api.report(problem));
}

/// `None` for a partial response, which proves no absence.
async fn complete<R: Rpc>(api: &Api, request: R) -> Option<R::Response> {
    let (response, problem) = api.partial(request, STATUS_TIMEOUT).await;
    problem.is_none().then_some(response)
}

async fn topics(api: &Api) -> Option<Vec<String>> {
    let topics = complete(api, ListTopicsRequest {}).await?.topics;
    Some(topics.into_iter().filter_map(|it| Some(it.config?.topic)).collect())
}

async fn groups(api: &Api) -> Option<Vec<String>> {
    Some(complete(api, ListGroupsRequest {}).await?.groups.into_iter().map(|it| it.group).collect())
}

async fn missing_topic(api: &mut Api, name: &str) -> Option<Problem> {
    let topic: Topic = name.parse().ok()?;
    // Retry and dead-letter topics appear with their first message.
    if owning_group(name).is_some() || !api.may(&Permission::topic(name, Actions::GET)) {
        return None;
    }
    api.scope.topic = Some(topic);
    let found = topics(api).await;
    api.scope.topic = None;
    if found?.iter().any(|it| it == name) {
        return None;
    }
    let known = topics(api).await.unwrap_or_default();
    Some(Problem::invalid(match nearest(name, known.iter().map(String::as_str)) {
        Some(nearest) => text("topic {0} does not exist; did you mean {1}?", &[&name, &nearest]),
        None => text("topic {0} does not exist", &[&name]),
    }))
}

async fn missing_group(api: &mut Api, name: &str) -> Option<Problem> {
    let group: ConsumerGroup = name.parse().ok()?;
    if !api.may(&Permission::group(name, Actions::GET)) {
        return None;
    }
    api.scope.group = Some(group);
    let found = groups(api).await;
    api.scope.group = None;
    // Offsets and dead letters outlast a group's settings, and broadcasting consumers store nothing.
    let progress = GroupProgressRequest { group: name.to_owned(), topic: String::new() };
    if found?.iter().any(|it| it == name)
        || !complete(api, progress).await?.queues.is_empty()
        || complete(api, ListConnectionsRequest {})
            .await?
            .connections
            .iter()
            .any(|c| c.group == name)
        || topics(api).await?.iter().any(|topic| owning_group(topic) == Some(name))
    {
        return None;
    }
    let known = groups(api).await.unwrap_or_default();
    Some(Problem::invalid(match nearest(name, known.iter().map(String::as_str)) {
        Some(nearest) => {
            text("consumer group {0} does not exist; did you mean {1}?", &[&name, &nearest])
        }
        None => text("consumer group {0} does not exist", &[&name]),
    }))
}
