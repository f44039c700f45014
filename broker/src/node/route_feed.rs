//! Reads the routes of this broker group's topics as a sequence of changes.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use gateway_core::TopicRoute;
use gateway_core::directory::{TopicChanges, TopicUpdate};
use proto::Topic;

use crate::{operations::route, replica::View};

/// One reader's position. A new feed begins with all topics.
#[derive(Debug, Default)]
pub(super) struct RouteFeed {
    /// The state's `topics_version` at the last read.
    pub(super) position: Option<u64>,
    /// The XOR of `hashes`. It depends only on the routes, so it stays comparable over a change of
    /// leader and over a restore.
    pub(super) version: u64,
    hashes: HashMap<Topic, u64>,
}

impl RouteFeed {
    /// The changes since the last call, and whether they are the complete list of topics.
    pub(super) fn read(&mut self, view: &View) -> (TopicUpdate, bool) {
        // The position is taken first, so a topic that changes during this call is read again.
        let changed = view.read(|state| {
            let last = self.position.replace(state.topics_version())?;
            Some(Vec::from_iter(state.catalog.topics_changed_since(last)?.cloned()))
        });
        let is_complete = changed.is_none();

        let entry = |name: Topic| {
            let route = view.topic(&name).map(|config| Arc::new(route(name.clone(), config)));
            (name, route)
        };
        let names = changed.unwrap_or_else(|| view.topic_names());
        let mut routes: TopicChanges = names.into_iter().map(entry).collect();

        if is_complete {
            routes.retain(|_, route| route.is_some());
            self.hashes = HashMap::new();
            self.version = 0;
        }

        for (topic, route) in &routes {
            self.version ^= self.hashes.remove(topic).unwrap_or(0);
            if let Some(hash) = route.as_deref().map(hash) {
                self.version ^= hash;
                self.hashes.insert(topic.clone(), hash);
            }
        }
        (TopicUpdate::new(routes, is_complete), is_complete)
    }
}

fn hash(route: &TopicRoute) -> u64 {
    let TopicRoute { topic, permission, accepts, placement, version } = route;
    let mut hasher = DefaultHasher::new();
    (topic, permission, accepts, placement, version).hash(&mut hasher);
    hasher.finish()
}
