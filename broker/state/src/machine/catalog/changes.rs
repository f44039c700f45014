//! The names of the topics that changed last, so that routes are updated without reading all.

use std::collections::VecDeque;

use proto::Topic;

use super::Catalog;
use crate::machine::base::{Core, Effect};

/// A reader that is more changes behind reads all topics.
const CAPACITY: usize = 4096;

/// One name for each of the last increments of `topics_version`. Neither stored nor in the digest.
#[derive(Debug, Default)]
pub(crate) struct ChangedTopics(VecDeque<Topic>);

impl Catalog {
    /// Records that a topic was created, changed or deleted.
    pub(crate) fn topic_changed(&mut self, core: &mut Core, topic: Topic) {
        let recent = &mut self.changed_topics.0;
        if recent.len() == CAPACITY {
            recent.pop_front();
        }
        recent.push_back(topic.clone());
        self.topics_version += 1;
        core.effects.push(Effect::TopicChanged { topic });
    }

    /// `None` if that `topics_version` is too old, or precedes an installed snapshot.
    pub fn topics_changed_since(&self, version: u64) -> Option<impl Iterator<Item = &Topic>> {
        let recent = &self.changed_topics.0;
        let count = usize::try_from(self.topics_version.checked_sub(version)?).ok()?;
        Some(recent.range(recent.len().checked_sub(count)?..))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, topic};

    #[test]
    fn changes_are_listed_until_they_overflow() {
        let mut script = Script::with_messages(1);
        let start = script.state.topics_version();
        let state = &mut script.state;
        for count in 0..=CAPACITY {
            assert_eq!(state.catalog.topics_changed_since(start).map(Iterator::count), Some(count));
            state.catalog.topic_changed(&mut state.core, topic());
        }
        assert!(state.catalog.topics_changed_since(start).is_none());
    }
}
