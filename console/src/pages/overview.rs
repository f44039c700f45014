//! The first page: the result of each health check, then the broker groups.

use std::cmp::Reverse;

use axum::response::Response;
use futures::{future::join_all, join};
use minijinja::{Value, context};
use proto::admin::{ClusterStatusRequest, DescribeReplicasRequest, ListConnectionsRequest};

use super::{
    FULL_WIDTH, checks,
    cluster::Group,
    differences, holds, standby,
    stats::{self, GroupTotals},
    unreached,
};
use crate::{
    api::{READ_TIMEOUT, STATUS_TIMEOUT},
    http::RequestContext,
    view::chart::{DELIVERED, PRODUCED, chart},
};

/// Consumer groups in the tables of lags and dead letters.
const WORST_GROUPS: usize = 5;

pub(crate) async fn show(ctx: RequestContext) -> Response {
    let api = &ctx.api;
    let statuses = api.read(ClusterStatusRequest {}).await.groups;
    if statuses.is_empty() {
        return ctx.render("overview.html", context! {});
    }
    let mut request = stats::of_groups();
    request.with_history = api.may_read_cluster();
    // A broker group without a leader must not stall the page.
    let timeout = if statuses.iter().all(|status| status.leader_id != 0) {
        READ_TIMEOUT
    } else {
        STATUS_TIMEOUT
    };
    let (mut groups, (listed, failure), (connected, _), compared) = join!(
        join_all(statuses.into_iter().map(|status| Group::read(api, status))),
        api.partial_stats(request, timeout),
        api.partial(ListConnectionsRequest {}, timeout),
        api.call(DescribeReplicasRequest::default()),
    );
    let compared = compared.unwrap_or_default().groups;
    for group in &mut groups {
        group.note_unreached(&compared);
        group.is_silent = !api.may_read_cluster()
            && group.leader().is_some()
            && failure
                .iter()
                .flat_map(|failure| &failure.unreached)
                .any(|name| name == group.name());
    }
    let mut consumers: Vec<_> = stats::by_group(&listed.groups).into_values().collect();
    let mut checks = vec![checks::broker_groups(&groups)];
    checks.extend(checks::consumers(&consumers, connected.conflicts.len(), failure.as_ref()));
    checks.push(holds::check(&listed, failure.is_none()));
    if api.may_read_cluster() {
        checks.extend(checks::nodes(&groups, api.certificate_expiry()));
        checks.extend(checks::tiered_storage(&groups));
        checks.extend(standby::check(&groups));
    }
    checks.push(differences::check(&compared));
    checks.extend(unreached::check(&compared));
    let mut worst = |key: fn(&GroupTotals<'_>) -> Option<u64>| {
        consumers.sort_by_key(|group| Reverse(key(group)));
        let rows = consumers.iter().filter(|group| key(group).is_some()).take(WORST_GROUPS);
        context! { rows => rows.map(GroupTotals::to_value).collect::<Value>() }
    };
    let page = context! {
        incomplete => failure.is_some(),
        lagging => worst(|group| (group.lag > 0).then_some(group.age_ms)),
        failing => worst(|group| (group.pending > 0).then_some(group.last_dead_letter_ms)),
        groups => groups.iter().map(|group| group.to_value(&compared)).collect::<Value>(),
        traffic => api.may_read_cluster().then(|| chart(FULL_WIDTH, &listed.history, &[PRODUCED, DELIVERED])),
        ..checks::to_value(&checks)
    };
    ctx.render("overview.html", page)
}
