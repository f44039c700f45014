//! The list of consumer groups, and one group.

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    ConsumerGroup,
    admin::{
        GroupConfig, GroupProgressRequest, ListConnectionsRequest, ListGroupsRequest,
        ListInFlightRequest, QueueProgress,
    },
};

use super::{
    HALF_WIDTH, clients,
    progress::{lag, progress, totals},
    stuck,
};
use crate::{
    api::for_rows,
    http::RequestContext,
    view::{Sample, chart},
};

/// Unacknowledged messages that are read from each broker group.
const IN_FLIGHT_READ: u32 = 2000;

fn settings(config: &GroupConfig) -> Value {
    context! {
        name => &config.group,
        fifo => config.fifo,
        disabled => config.disabled,
        max_attempts => config.max_attempts,
    }
}

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let api = &ctx.api;
    let (listed, connected) =
        join!(api.read(ListGroupsRequest {}), api.read(ListConnectionsRequest {}));
    let (mut groups, matches) = (listed.groups, ctx.search());
    groups.retain(|config| matches(&config.group));
    let (groups, pager) = ctx.paged("page", groups);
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
    ctx.render("groups.html", context! { groups })
}

pub(crate) async fn show(mut ctx: RequestContext) -> Response {
    let name = match ctx.params.required::<ConsumerGroup>("name") {
        Ok(group) => ctx.api.scope.group.insert(group).to_string(),
        Err(problem) => return ctx.fail(problem),
    };
    let api = &ctx.api;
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
        return ctx.render("group.html", context! { name });
    };
    connected.connections.retain(|client| clients::is_member(client, &name));
    in_flight.messages.retain(|message| !message.waits);
    in_flight.messages.sort_by_key(|message| message.since_ms);
    let queues = progress.queues;
    let sample = api.is_complete().then(|| sample(&queues));
    let trend = ctx.app.history.record(api.user(), &format!("group {name}"), sample);
    let findings = stuck::findings(api, &queues, &in_flight.messages).await;
    let page = context! {
        name => &name,
        group => settings(config),
        totals => totals(&queues),
        findings,
        conflicts => clients::conflicts(&connected.conflicts, &name).collect::<Value>(),
        traffic => chart(HALF_WIDTH, &[("Produced", &trend.produced), ("Consumed", &trend.consumed)]),
        backlog => chart(HALF_WIDTH, &[("Lag", &trend.lag)]),
        clients => ctx.table("clients", connected.connections, clients::row),
        in_flight => ctx.table("in_flight", in_flight.messages, stuck::delivery),
        in_flight_read => in_flight.truncated.then_some(IN_FLIGHT_READ),
        queues => ctx.table("queues", queues, queue_row),
    };
    ctx.render("group.html", page)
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
