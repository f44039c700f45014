//! The one map of a message's properties: classic consumers get it, and SQL92 filters read it.

use std::{borrow::Cow, collections::HashMap};

use super::properties::{self, push};
use crate::{
    classic,
    v2::{self, MessageType, SystemProperties},
};

/// The server's notes on a message's way. They come last in a record, and are left out if the other
/// properties fill it.
const NOTES: [&str; 7] = [
    properties::REAL_TOPIC,
    properties::REAL_QID,
    properties::TIMER_ENQUEUE_MS,
    properties::TIMER_DEQUEUE_MS,
    properties::TRANSACTION_ID,
    properties::REGION,
    properties::TRACE_ON,
];

/// The properties of a message of either protocol.
#[derive(Debug)]
pub struct PropertyMap<'a> {
    user: &'a HashMap<String, String>,
    /// Overrides `user`.
    reserved: Option<&'a HashMap<String, String>>,
    /// Those that are stored as fields, or follow from them. They override the others.
    derived: Vec<(&'static str, Cow<'a, str>)>,
}

impl<'a> PropertyMap<'a> {
    /// The properties of a message that a broker of `cluster` holds.
    pub fn new(message: &'a classic::Message, cluster: &'a str) -> Self {
        let reserved = message.classic.as_ref().map(|classic| &classic.properties);
        let system = message.system_properties.as_ref();
        Self::of_parts(&message.user_properties, reserved, system, cluster)
    }

    /// Those that a gRPC message has fields for.
    pub(crate) fn of_grpc(message: &'a v2::Message) -> Self {
        Self::of_parts(&message.user_properties, None, message.system_properties.as_deref(), "")
    }

    fn of_parts(
        user: &'a HashMap<String, String>,
        reserved: Option<&'a HashMap<String, String>>,
        system: Option<&'a SystemProperties>,
        cluster: &'a str,
    ) -> Self {
        let Some(system) = system else { return Self { user, reserved, derived: Vec::new() } };
        let lacks = |name| reserved.is_none_or(|reserved| !reserved.contains_key(name));
        let text = |text: &'a Option<String>| text.as_deref().map(Cow::from);
        let transactional = system.message_type == i32::from(MessageType::Transaction);
        let origin = system.dead_letter_queue.as_ref().filter(|_| lacks(properties::RETRY_TOPIC));
        let id = system.message_id.as_str();
        let all = [
            (properties::UNIQ_KEY, Some(id.into())),
            (properties::TAGS, text(&system.tag)),
            (properties::KEYS, lacks(properties::KEYS).then(|| system.keys.join(" ").into())),
            (properties::SHARDING_KEY, text(&system.message_group)),
            (properties::LITE_TOPIC, text(&system.lite_topic)),
            (properties::PRIORITY, system.priority.map(|priority| priority.to_string().into())),
            (properties::TRACE_CONTEXT, text(&system.trace_context)),
            // Clients set a message's transaction id only if it has this.
            (properties::TRANSACTION, transactional.then_some("true".into())),
            (properties::TRANSACTION_ID, transactional.then_some(id.into())),
            (properties::RETRY_TOPIC, origin.map(|origin| origin.topic.as_str().into())),
            (properties::CLUSTER, lacks(properties::CLUSTER).then_some(cluster.into())),
            (properties::REGION, Some(properties::DEFAULT_REGION.into())),
            (properties::TRACE_ON, Some("true".into())),
        ];
        let present = |(name, value): (_, Option<Cow<'a, str>>)| {
            Some((name, value.filter(|value| !value.is_empty())?))
        };
        Self { user, reserved, derived: all.into_iter().filter_map(present).collect() }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let derived = self.derived.iter().find(|(known, _)| *known == name);
        // Tag filters see only the message's tag, so SQL must not see another one.
        let user = || self.user.get(name).filter(|_| name != "TAGS");
        let stored = || self.reserved.and_then(|reserved| reserved.get(name)).or_else(user);
        derived.map(|(_, value)| &**value).or_else(|| stored().map(String::as_str))
    }

    /// Encodes the map for a record. If a name repeats, a client keeps the later value.
    pub(super) fn to_text(&self) -> String {
        let mut text = String::with_capacity(256);
        for notes in [false, true] {
            let stored = self.user.iter().chain(self.reserved.into_iter().flatten());
            let stored = stored.map(|(name, value)| (name.as_str(), value.as_str()));
            let all = stored.chain(self.derived.iter().map(|(name, value)| (*name, &**value)));
            for (name, value) in all.filter(|(name, _)| NOTES.contains(name) == notes) {
                push(&mut text, name, value);
            }
        }
        text
    }
}
