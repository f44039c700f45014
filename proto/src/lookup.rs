//! The lookups that decide whether a topic or a consumer group exists.
//!
//! A name is misspelt only if all of its lookups succeed and find nothing.

use crate::{
    ConsumerGroup, Topic,
    name::{DEAD_LETTERS, owning_group},
};

/// One place where a name may occur.
#[derive(Debug)]
pub enum Lookup {
    Topic(Topic),
    Settings(ConsumerGroup),
    Offsets(ConsumerGroup),
    Members(ConsumerGroup),
}

impl Lookup {
    /// A consumer group's retry and dead-letter topics appear only with their first message.
    #[must_use]
    pub fn of_topic(topic: &Topic) -> Vec<Self> {
        let owner = owning_group(topic.as_str()).and_then(|name| name.parse().ok());
        let mut lookups = owner.as_ref().map(Self::of_group).unwrap_or_default();
        lookups.push(Self::Topic(topic.clone()));
        lookups
    }

    /// Offsets and dead letters outlast the settings, and broadcasting consumers store nothing.
    #[must_use]
    pub fn of_group(group: &ConsumerGroup) -> Vec<Self> {
        let mut lookups =
            Vec::from([Self::Settings, Self::Offsets, Self::Members].map(|of| of(group.clone())));
        lookups.extend(format!("{DEAD_LETTERS}{group}").parse().map(Self::Topic));
        lookups
    }
}
