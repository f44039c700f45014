//! Reads the routes of this broker group's topics as a sequence of changes.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use gateway::TopicRoute;
use gateway::directory::{TopicChanges, TopicUpdate};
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
        let (routes, is_complete): (TopicChanges, _) = view.read(|state| {
            let entry = |name: &Topic| {
                let config = state.topic(name).map(|it| it.config().clone());
                (name.clone(), config.map(|config| Arc::new(route(name.clone(), config))))
            };
            let last = self.position.replace(state.topics_version());
            match last.and_then(|last| state.catalog.topics_changed_since(last)) {
                Some(changed) => (changed.map(entry).collect(), false),
                None => (state.topics().map(|it| entry(it.name())).collect(), true),
            }
        });
        if is_complete {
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
