//! Topic routes over several clusters.
//!
//! Versions of a topic are comparable only within a cluster. A topic that several clusters have is
//! routed to the brokers of all of them, as in RocketMQ.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use gateway_core::TopicRoute;
use proto::{BrokerName, Topic, v2::Permission};

pub(crate) type Routes = HashMap<Topic, Arc<TopicRoute>>;

/// Merges the routes of all clusters, ignoring a cluster's entries for brokers that are foreign to
/// it.
pub(crate) fn merge(
    clusters: &BTreeMap<&str, Routes>,
    is_foreign: impl Fn(&str, &BrokerName) -> bool,
) -> Routes {
    let mut merged = Routes::new();
    for (cluster, routes) in clusters {
        for (topic, route) in routes {
            let mut route = Arc::clone(route);
            if route.placement.iter().any(|(name, _)| is_foreign(cluster, name)) {
                Arc::make_mut(&mut route).placement.retain(|(name, _)| !is_foreign(cluster, name));
            }
            merged
                .entry(topic.clone())
                .and_modify(|known| *known = Arc::new(union(known, &route)))
                .or_insert(route);
        }
    }
    merged.retain(|_, route| route.placement.iter().any(|(_, queues)| *queues > 0));
    merged
}

fn union(a: &TopicRoute, b: &TopicRoute) -> TopicRoute {
    let permission = match (a.permission, b.permission) {
        (Permission::None, other) | (other, Permission::None) => other,
        (a, b) if a == b => a,
        _ => Permission::ReadWrite,
    };
    let writable = |permission| matches!(permission, Permission::Write | Permission::ReadWrite);
    let mut placement = BTreeMap::new();
    for route in [a, b] {
        // Sends avoid a cluster in which the topic is read-only.
        let closed = writable(permission) && !writable(route.permission);
        for (name, queues) in &route.placement {
            placement.insert(name.clone(), if closed { 0 } else { *queues });
        }
    }
    let mut accepts = a.accepts.clone();
    accepts.extend(b.accepts.iter().filter(|kind| !a.accepts.contains(kind)));
    TopicRoute {
        topic: a.topic.clone(),
        permission,
        accepts,
        placement: placement.into_iter().collect(),
        version: a.version.max(b.version),
    }
}
