//! Reports a topic or consumer group in a request that does not exist, with the nearest name.

use proto::{
    acl::Actions,
    admin::{
        GroupProgressRequest, ListConnectionsRequest, ListGroupsRequest, ListStatsRequest,
        ListTopicsRequest,
    },
    lookup::Lookup,
    text::nearest,
    users::Permission,
};

use super::params::Params;
use raftmq_admin::Call;

use crate::{
    api::{Api, STATUS_TIMEOUT},
    locale::text,
    problem::Problem,
};

/// The page is still rendered below the error, so that its form can be corrected.
pub(super) async fn check(api: &mut Api, path: &str, params: &Params) {
    let (topic, group) = match path {
        "/topic" => (params.text("name"), ""),
        "/group" => ("", params.text("name")),
        "/messages" | "/message" | "/message/body" | "/timers" | "/transactions" => {
            (params.text("topic"), "")
        }
        "/lite-topics" | "/actions/reset" => (params.text("topic"), params.text("group")),
        "/actions/redrive" => ("", params.text("group")),
        _ => return,
    };
    let problems = [missing_topic(api, topic).await, missing_group(api, group).await];
    problems.into_iter().flatten().for_each(|problem| api.report(problem));
}

/// `None` for a partial response, which proves no absence.
async fn complete<R: Call>(api: &Api, request: R) -> Option<R::Response> {
    let (response, problem) = api.partial(request, STATUS_TIMEOUT).await;
    problem.is_none().then_some(response)
}

async fn topics(api: &Api) -> Option<Vec<String>> {
    let topics = complete(api, ListTopicsRequest {}).await?.topics;
    Some(topics.into_iter().filter_map(|topic| Some(topic.config?.topic)).collect())
}

async fn groups(api: &Api) -> Option<Vec<String>> {
    Some(
        complete(api, ListGroupsRequest {})
            .await?
            .groups
            .into_iter()
            .map(|config| config.group)
            .collect(),
    )
}

async fn finds_nothing(api: &mut Api, lookups: Vec<Lookup>) -> bool {
    for lookup in lookups {
        let is_empty = match lookup {
            Lookup::Topic(topic) => {
                api.scope.topic = Some(topic.clone());
                let found = topics(api).await;
                api.scope.topic = None;
                found.is_some_and(|all| all.iter().all(|name| name != topic.as_str()))
            }
            Lookup::Settings(group) => {
                api.scope.group = Some(group.clone());
                let found = groups(api).await;
                api.scope.group = None;
                api.may(&Permission::group(group.as_str(), Actions::GET))
                    && found.is_some_and(|all| all.iter().all(|name| name != group.as_str()))
            }
            Lookup::Offsets(group) => {
                let request =
                    GroupProgressRequest { group: group.to_string(), topic: String::new() };
                complete(api, request).await.is_some_and(|response| response.queues.is_empty())
            }
            Lookup::Members(group) => {
                let found = complete(api, ListConnectionsRequest {}).await;
                found.is_some_and(|response| {
                    response.connections.iter().all(|c| c.group != group.as_str())
                })
            }
        };
        if !is_empty {
            return false;
        }
    }
    true
}

async fn missing_topic(api: &mut Api, name: &str) -> Option<Problem> {
    let lookups = Lookup::of_topic(&name.parse().ok()?);
    if !api.may(&Permission::topic(name, Actions::GET)) || !finds_nothing(api, lookups).await {
        return None;
    }
    let known = topics(api).await.unwrap_or_default();
    Some(Problem::invalid(match nearest(name, known.iter().map(String::as_str)) {
        Some(nearest) => text("topic {0} does not exist; did you mean {1}?", &[&name, &nearest]),
        None => text("topic {0} does not exist", &[&name]),
    }))
}

/// A consumer group whose members are refused has no other trace on the brokers.
async fn has_obstacles(api: &Api, group: &str) -> bool {
    let request =
        ListStatsRequest { group: group.to_owned(), with_groups: true, ..Default::default() };

    let parts = complete(api, request).await.unwrap_or_default().groups;
    parts.iter().flat_map(|part| &part.diagnosis).any(|found| !found.obstacles.is_empty())
}

async fn missing_group(api: &mut Api, name: &str) -> Option<Problem> {
    if !finds_nothing(api, Lookup::of_group(&name.parse().ok()?)).await
        || has_obstacles(api, name).await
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
