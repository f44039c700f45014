//! An update of a table of topic routes: all of them, or only those that changed.

use std::{collections::HashMap, sync::Arc};

use proto::ErrorChain;
use proto::{Topic, registry};

use super::TopicRoute;

/// Each changed topic with its new route; `None` if it was removed.
pub type TopicChanges = HashMap<Topic, Option<Arc<TopicRoute>>>;

/// New routes from one source.
#[derive(Debug, Clone, Default)]
pub struct TopicUpdate {
    routes: TopicChanges,
    is_complete: bool,
}

impl TopicUpdate {
    /// With `is_complete`, the topics that `routes` omits are removed.
    pub fn new(routes: TopicChanges, is_complete: bool) -> Self {
        Self { routes, is_complete }
    }

    #[cfg(test)]
    pub(crate) fn all(routes: Vec<TopicRoute>) -> Self {
        let routes = routes.into_iter().map(|route| (route.topic.clone(), Some(Arc::new(route))));
        Self::new(routes.collect(), true)
    }

    /// Validates received entries. An invalid one is logged, and counts as removed.
    pub fn from_wire(source: &str, entries: &[registry::TopicRoute], is_complete: bool) -> Self {
        let entry = |wire: &registry::TopicRoute| match TopicRoute::from_wire(wire) {
            Ok(route) => Some((route.topic.clone(), Some(Arc::new(route)))),
            Err(error) => {
                if is_complete || !wire.placement.is_empty() {
                    tracing::warn!(%source, error = %ErrorChain(&error), "topic ignored");
                }
                Some((wire.topic.parse().ok()?, None))
            }
        };
        Self::new(entries.iter().filter_map(entry).collect(), is_complete)
    }

    /// The entries, sorted by name. A removed topic has only its name.
    pub fn to_wire(&self) -> Vec<registry::TopicRoute> {
        let entries = self.routes.iter().map(|(topic, route)| match route {
            Some(route) => route.to_wire(),
            None => registry::TopicRoute { topic: topic.to_string(), ..Default::default() },
        });
        let mut entries: Vec<_> = entries.collect();
        entries.sort_unstable_by(|a, b| a.topic.cmp(&b.topic));
        entries
    }

    /// Updates `table`, and returns the topics whose route differs from before.
    pub fn apply(self, table: &mut HashMap<Topic, Arc<TopicRoute>>) -> Vec<Topic> {
        let mut changed = Vec::new();
        if self.is_complete {
            let omitted = table.extract_if(|topic, _| !self.routes.contains_key(topic));
            changed.extend(omitted.map(|(topic, _)| topic));
        }
        for (topic, route) in self.routes {
            if table.get(&topic) != route.as_ref() {
                match route {
                    Some(route) => table.insert(topic.clone(), route),
                    None => table.remove(&topic),
                };
                changed.push(topic);
            }
        }
        changed
    }
}
