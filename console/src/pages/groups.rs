//! The list of consumer groups, and one group.

use std::collections::{BTreeSet, HashMap};

use axum::response::Response;
use futures::join;
use minijinja::{Value, context};
use proto::{
    ConsumerGroup,
    acl::Actions,
    admin::{
        BrowseMessagesRequest, Connection, GroupConfig, GroupProgressRequest, GroupSpec,
        GroupStats, InFlight, LimitedKind, ListConnectionsRequest, ListGroupsRequest,
        ListInFlightRequest, ListSpecsRequest, QueueProgress, ScanMessagesRequest, TrafficSample,
    },
    clock::wall_now,
    users::Permission,
};
use raftmq_admin::wording::{self, LaneReport};

use super::{
    HALF_WIDTH, clients,
    handovers::{GroupQueue, Handovers},
    holds, leftovers, message, obstacles,
    quotas::Quotas,
    stats::{self, DEAD_LETTER_PREFIX, GroupTotals},
};
use crate::{
    api::{Api, READ_TIMEOUT},
    http::RequestContext,
    locale::Text,
    view::chart::{DELIVERED, LAG, PRODUCED, chart},
};

/// Dead letters on a consumer group's page.
const LATEST_DEAD_LETTERS: u32 = 5;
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
    let (listed, connected, measured, leftovers) = join!(
        api.read(ListGroupsRequest {}),
        api.read(ListConnectionsRequest {}),
        api.stats(stats::of_groups()),
        leftovers::read(api, LimitedKind::Group),
    );
    let mut groups = listed.groups;
    let matches = ctx.search();
    let totals = stats::by_group(&measured.groups);
    let mut members = HashMap::<&str, usize>::new();
    for client in
        connected.connections.iter().filter(|client| clients::is_member(client, &client.group))
    {
        *members.entry(&client.group).or_default() += 1;
    }
    // Broadcasting consumers store neither settings nor offsets.
    groups.extend(
        members.keys().map(|name| GroupConfig { group: (*name).to_owned(), ..Default::default() }),
    );
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    groups.dedup_by(|a, b| a.group == b.group);
    groups.retain(|config| !config.group.is_empty() && matches(&config.group));
    let groups = ctx.table("page", groups, |config| {
        let name = &*config.group;
        let totals = totals.get(name).map_or(context! {}, GroupTotals::to_value);
        context! {
            consumers => members.get(name).copied().unwrap_or(0),
            conflict => wording::conflicts(&connected.conflicts, name).next().is_some(),
            ..context! { ..settings(config), ..totals }
        }
    });
    ctx.render("groups.html", context! { groups, leftovers })
}

pub(crate) async fn show(mut ctx: RequestContext) -> Response {
    let name = match ctx.params.required::<ConsumerGroup>("name") {
        Ok(group) => ctx.api.scope.group.insert(group).to_string(),
        Err(problem) => return ctx.fail(problem),
    };
    let api = &ctx.api;
    let mut request = stats::of_groups();
    request.group = name.clone();
    request.with_history = true;
    let (measured, listed, progress, in_flight, mut connected, handovers, quotas, spec) = join!(
        api.stats(request),
        api.read(ListGroupsRequest {}),
        api.read(GroupProgressRequest { group: name.clone(), topic: String::new() }),
        // Rejected for a consumer group that no broker has stored.
        api.partial(
            ListInFlightRequest { group: name.clone(), max: IN_FLIGHT_READ, ..Default::default() },
            READ_TIMEOUT
        ),
        api.read(ListConnectionsRequest {}),
        Handovers::of_group(api, &name),
        Quotas::read(api),
        spec(api, &name),
    );
    connected.connections.retain(|client| clients::is_member(client, &name));
    let client_row = |client: &Connection| clients::row(client, &quotas);
    let quota = quotas.summary(LimitedKind::Group, &name);
    let obstacles = obstacles::summarize(&measured.groups);
    let holds = holds::of_group(&measured.groups);
    let Some(config) = listed.groups.iter().find(|config| config.group == name) else {
        let clients = ctx.table("clients", connected.connections, client_row);
        return ctx.render("group.html", context! { name, clients, quota, obstacles, holds });
    };
    let (mut in_flight, problem) = in_flight;
    problem.into_iter().for_each(|problem| api.report(problem));
    in_flight.messages.retain(|message| !message.waits);
    in_flight.messages.sort_by_key(|message| message.since_ms);
    let queues = progress.queues;
    let totals = stats::by_group(&measured.groups).remove(&*name);
    let mut lags = measured.history.clone();
    if let Some(totals) = totals.as_ref().filter(|_| api.is_complete()) {
        let now = TrafficSample { time_ms: wall_now().0, lag: totals.lag, ..Default::default() };
        lags.push(now);
    }
    let has_dead_letters = totals.as_ref().is_some_and(|totals| totals.dead_letters > 0);
    let dead_letters = if has_dead_letters { latest_dead_letters(api, &name).await } else { None };
    let members = connected.connections;
    let queues = ctx.table("queues", queues, |queue: &QueueProgress| {
        let handover = handover_marks(&handovers, &name, queue);
        context! { handover, ..queue_row(queue, &measured.groups, &members) }
    });
    let page = context! {
        name => &name,
        group => settings(config),
        totals => totals.map_or(context! {}, |totals| totals.to_value()),
        attempts => attempt_limits(&measured.groups, &members),
        dead_letters,
        obstacles,
        handovers => handovers.to_value(),
        quota,
        lanes => wording::lanes(&measured.groups).into_iter().map(lane_row).collect::<Value>(),
        expires_unread => spec.expire_unread(),
        ignores_order => spec.ignore_order(),
        expired_unread => holds::expired_unread(&measured.groups),
        holds,
        conflicts => wording::conflicts(&connected.conflicts, &name).collect::<Value>(),
        traffic => chart(HALF_WIDTH, &measured.history, &[PRODUCED, DELIVERED]),
        backlog => chart(HALF_WIDTH, &lags, &[LAG]),
        in_flight => ctx.table("in_flight", in_flight.messages, delivery_row),
        in_flight_read => in_flight.truncated.then_some(IN_FLIGHT_READ),
        queues,
        clients => ctx.table("clients", members, client_row),
    };
    ctx.render("group.html", page)
}

fn lane_row(lane: LaneReport) -> Value {
    let states = lane.states.into_iter().map(|state| Text(state).to_string());
    context! { rule => Text(lane.rule).to_string(), states => states.collect::<Value>() }
}

/// Empty if it is unknown.
pub(crate) async fn spec(api: &Api, group: &str) -> GroupSpec {
    let request = ListSpecsRequest { group: group.to_owned(), ..Default::default() };
    let (listed, _) = api.read_optional(&Permission::group(group, Actions::GET), request).await;
    listed.groups.into_iter().find(|spec| spec.group == group).unwrap_or_default()
}

/// Which limits apply: the consumer group's setting, that of its classic push consumers, or both.
fn attempt_limits(parts: &[GroupStats], members: &[Connection]) -> Value {
    let classic = members.iter().filter(|member| clients::is_classic_push(member)).count();
    let by_client =
        classic > 0 || (members.is_empty() && parts.iter().any(|part| part.has_retry_topic));
    let limits: BTreeSet<u32> = parts.iter().filter_map(|part| part.classic_max_attempts).collect();
    context! {
        by_client,
        by_setting => !by_client || classic < members.len(),
        of_clients => limits.into_iter().collect::<Value>(),
    }
}

/// `None` without the permission.
async fn latest_dead_letters(api: &Api, group: &str) -> Option<Value> {
    let topic = format!("{DEAD_LETTER_PREFIX}{group}");
    if !api.is_complete() || !api.may(&Permission::topic(&topic, Actions::GET)) {
        return None;
    }
    let request = BrowseMessagesRequest {
        topic: topic.clone(),
        max: LATEST_DEAD_LETTERS,
        ..Default::default()
    };
    let letters = api.read(ScanMessagesRequest::from(request)).await.messages;
    Some(context! {
        rows => letters
            .iter()
            .map(|letter| message::browsed_row(&topic, letter))
            .collect::<Value>(),
    })
}

/// Whether a queue waits for a hand-over, and how many of its messages other queues wait for.
fn handover_marks(handovers: &Handovers, group: &str, progress: &QueueProgress) -> Value {
    let queue = GroupQueue {
        group,
        topic: &progress.topic,
        broker: &progress.broker_name,
        queue_id: progress.queue_id,
    };
    context! { is_held => handovers.holds(&queue), awaited => handovers.awaited_in(&queue) }
}

fn delivery_row(message: &InFlight) -> Value {
    context! {
        topic => &message.topic,
        broker => &message.broker_name,
        queue => message.queue_id,
        offset => message.offset,
        client => &message.client_id,
        attempt => message.attempt,
        since => message.since_ms,
        due => message.due_ms,
        auto_renew => message.auto_renew,
    }
}

fn queue_row(queue: &QueueProgress, parts: &[GroupStats], members: &[Connection]) -> Value {
    let of_broker = parts.iter().filter(|part| part.broker_name == queue.broker_name);
    let mut holders = of_broker.flat_map(|part| &part.holders);
    let holder =
        holders.find(|holder| holder.queue_id == queue.queue_id && holder.topic == queue.topic);
    // A lock outlasts its client.
    let holder = holder
        .filter(|holder| holder.locked || members.iter().any(|m| m.client_id == holder.client_id));
    let is_shared =
        queue.lasting > 0 || members.iter().any(|member| clients::pops(member, &queue.topic));
    context! {
        holder => holder.map(|holder| &*holder.client_id),
        locked => holder.is_some_and(|holder| holder.locked),
        is_shared,
        topic => &queue.topic,
        broker => &queue.broker_name,
        queue => queue.queue_id,
        offset => queue.committed_offset,
        max => queue.max_offset,
        lag => queue.ready + queue.lasting,
        in_flight => queue.lasting,
        last_consumed => queue.last_consumed_ms,
    }
}
