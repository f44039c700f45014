//! The topics or consumer groups that a failed deletion has left on some broker groups.

use minijinja::{Value, context};
use proto::admin::{LimitedKind, ListSpecsRequest};

use crate::api::Api;

/// For the template. The page's own listing reports a broker group that does not respond.
pub(super) async fn read(api: &Api, kind: LimitedKind) -> Value {
    let request = ListSpecsRequest {
        all_topics: kind == LimitedKind::Topic,
        all_groups: kind == LimitedKind::Group,
        with_lagging: true,
        ..Default::default()
    };
    let listed = api.read_quietly(request).await;

    let command = if kind == LimitedKind::Topic { "deleteTopic -t" } else { "deleteSubGroup -g" };
    let leftovers = listed.lagging.iter().filter(|item| !item.kept_on.is_empty());
    let rows = leftovers.map(|item| {
        context! {
            name => &item.name,
            brokers => item.kept_on.join(", "),
            command => format!("mqadmin {command} {}", item.name),
        }
    });
    rows.collect()
}
