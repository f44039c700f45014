//! The list of consumer groups, and one group.

use std::collections::BTreeSet;

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    ConsumerGroup,
    acl::Actions,
    admin::{
        GroupConfig, GroupProgressRequest, ListConnectionsRequest, ListGroupsRequest,
        ListInFlightRequest, QueueProgress,
    },
    users::Permission,
};

use super::{HALF_WIDTH, clients, stuck};
use crate::{
    api::{Api, for_rows},
    http::Visit,
    view::{Sample, chart},
};

/// Unacknowledged messages that are read from each broker group.
const IN_FLIGHT_READ: u32 = 2000;

/// Messages that the group has yet to finish, those in flight included.
pub(super) fn lag(queue: &QueueProgress) -> u64 {
    queue.ready + queue.lasting
}

/// For a row of a table. `None` without the permission, and once a call for this page has failed:
/// a broker group without a leader would make every row wait.
pub(super) async fn progress(api: &Api, group: &str) -> Option<Vec<QueueProgress>> {
    if !api.is_complete() || !api.may(&Permission::group(group, Actions::GET)) {
        return None;
    }
    let request = GroupProgressRequest { group: group.to_owned(), topic: String::new() };
    let response = api.call(request).await.map_err(|problem| api.report(problem));
    Some(response.ok()?.queues)
}

pub(super) fn totals(queues: &[QueueProgress]) -> Value {
    let topics: BTreeSet<&str> = queues.iter().map(|queue| &*queue.topic).collect();
    context! {
        lag => queues.iter().map(lag).sum::<u64>(),
        in_flight => queues.iter().map(|queue| queue.lasting).sum::<u64>(),
        topics => topics.into_iter().collect::<Value>(),
    }
}

fn settings(config: &GroupConfig) -> Value {
    context! {
        name => &config.group,
        fifo => config.fifo,
        disabled => config.disabled,
        max_attempts => config.max_attempts,
    }
}

pub(crate) async fn list(visit: Visit) -> Response {
    let api = &visit.api;
    let (listed, connected) =
        join!(api.read(ListGroupsRequest {}), api.read(ListConnectionsRequest {}));
    let (mut groups, matches) = (listed.groups, visit.search());
    groups.retain(|config| matches(&config.group));
    let (groups, pager) = visit.paged("page", groups);
    let connected = &connected;
    let rows = for_rows(groups.iter().map(|config| async move {
        let name = &config.group;
        let totals = progress(api, name).await.map_or(context! {}, |queues| totals(&queues));
        context! {
            consumers => connected.connections.iter().filter(|it| clients::is_member(it, name)).count(),
            conflict => clients::conflicts(&connected.conflicts, name).next().is_some(),
            ..context! { ..settings(config), ..totals }
        }
    }));
    let groups = context! { rows => rows.await.into_iter().collect::<Value>(), pager };
    visit.render("groups.html", context! { groups })
}

pub(crate) async fn show(mut visit: Visit) -> Response {
    let name = match visit.params.required::<ConsumerGroup>("name") {
        Ok(group) => visit.api.scope.group.insert(group).to_string(),
        Err(problem) => return visit.fail(problem),
    };
    let api = &visit.api;
    let (listed, progress, mut in_flight, mut connected) = join!(
        api.read(ListGroupsRequest {}),
        api.read(GroupProgressRequest { group: name.clone(), topic: String::new() }),
        api.read(ListInFlightRequest {
            group: name.clone(),
            max: IN_FLIGHT_READ,
            ..Default::default()
        }),
        api.read(ListConnectionsRequest {}),
    );
    let Some(config) = listed.groups.iter().find(|config| config.group == name) else {
        return visit.render("group.html", context! { name });
    };
    connected.connections.retain(|client| clients::is_member(client, &name));
    in_flight.messages.retain(|message| !message.waits);
    in_flight.messages.sort_by_key(|message| message.since_ms);
    let queues = progress.queues;
    let sample = api.is_complete().then(|| sample(&queues));
    let trend = visit.app.history.record(api.user(), &format!("group {name}"), sample);
    let findings = stuck::findings(api, &queues, &in_flight.messages).await;
    let page = context! {
        name => &name,
        group => settings(config),
        totals => totals(&queues),
        findings,
        conflicts => clients::conflicts(&connected.conflicts, &name).collect::<Value>(),
        traffic => chart(HALF_WIDTH, &[("Produced", &trend.produced), ("Consumed", &trend.consumed)]),
        backlog => chart(HALF_WIDTH, &[("Lag", &trend.lag)]),
        clients => visit.table("clients", connected.connections, clients::row),
        in_flight => visit.table("in_flight", in_flight.messages, stuck::delivery),
        in_flight_read => in_flight.truncated.then_some(IN_FLIGHT_READ),
        queues => visit.table("queues", queues, queue_row),
    };
    visit.render("group.html", page)
}

fn sample(queues: &[QueueProgress]) -> Sample {
    let produced: u64 = queues.iter().map(|queue| queue.max_offset).sum();
    let lag = queues.iter().map(lag).sum();
    Sample { sources: queues.len() as u64, produced, consumed: produced.saturating_sub(lag), lag }
}

fn queue_row(queue: &QueueProgress) -> Value {
    context! {
        topic => &queue.topic,
        broker => &queue.broker_name,
        queue => queue.queue_id,
        offset => queue.committed_offset,
        max => queue.max_offset,
        lag => lag(queue),
        in_flight => queue.lasting,
        last_consumed => queue.last_consumed_ms,
    }
}
