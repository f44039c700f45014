//! Honours or refuses the properties of a classic message that ask something of the broker.
//!
//! This runs on the leader, whose clock and settings count.

use std::time::Duration;

use proto::classic::Message;
use proto::clock::to_wire;
use proto::remoting::delay::{self, Delay};
use proto::remoting::routes::CLUSTER_SUFFIX;
use proto::remoting::{self, properties};
use proto::v2::{self, MessageType};
use proto::{InvalidMessage, Queue, Timestamp};

use super::SendOps;
use crate::replica::Error;

/// Properties that select a feature which does not exist here, with the name of the refusal.
const UNSUPPORTED: [(&str, &str); 4] = [
    LMQ,
    (properties::LITE_TOPIC, "a classic send to a lite topic (the property __LITE_TOPIC)"),
    ("INNER_NUM", "a batch consume queue (the property INNER_NUM)"),
    // The access point handles a valid one.
    (properties::TIMER_DEL_UNIQKEY, "TIMER_DEL_UNIQKEY in a batch, or without a future timer"),
];

pub(super) const LMQ: (&str, &str) =
    ("INNER_MULTI_DISPATCH", "LMQ (the property INNER_MULTI_DISPATCH)");

fn has(message: &Message, name: &str) -> bool {
    message.user_properties.contains_key(name)
        || message.classic.as_ref().is_some_and(|classic| classic.properties.contains_key(name))
}

fn is_half(message: &Message) -> bool {
    let system = message.system_properties.as_ref();
    system.is_some_and(|system| system.message_type() == MessageType::Transaction)
}

/// A consumer's copy for a retry is exempt: the message was accepted before.
pub(super) fn refuse_unsupported(message: &Message, queue: &Queue) -> Result<(), Error> {
    match UNSUPPORTED.into_iter().find(|(name, _)| has(message, name)) {
        Some((_, what)) if remoting::retrying_group(&queue.topic).is_none() => {
            Err(Error::Unsupported(what))
        }
        Some(_) | None => Ok(()),
    }
}

/// As in RocketMQ, a transactional, delayed or ordered message has no priority. Returns whether one
/// was removed.
pub(super) fn drop_excluded_priority(message: &mut Message) -> bool {
    let Some(system) =
        message.system_properties.as_ref().filter(|system| system.priority.is_some())
    else {
        return false;
    };
    let is_excluded = is_half(message)
        || system.message_group.is_some()
        || has(message, properties::SHARDING_KEY)
        || delay::PROPERTIES.iter().any(|name| has(message, name));
    if is_excluded {
        message.system_properties.get_or_insert_default().priority = None;
    }
    is_excluded
}

impl SendOps {
    /// Sets the delivery time of a message, counting from the log time `now`, and the properties
    /// that RocketMQ gives a delayed message. Returns whether it has any delay property.
    pub(crate) fn schedule(
        &self,
        message: &mut Message,
        queue: &Queue,
        now: Timestamp,
    ) -> Result<bool, Error> {
        if !delay::PROPERTIES.iter().any(|name| has(message, name)) {
            return Ok(false);
        }
        let half = is_half(message);
        let reserved = &mut message.classic.get_or_insert_default().properties;
        let delay = Delay::of(reserved, &self.replica.classic_settings.delay_levels, now)
            .map_err(|_| Error::BadSetting { field: "a delay property", why: "is not a number" })?;
        if half && delay.is_some() {
            return Err(Error::Unsupported("a delay of a transactional message"));
        }
        let system = message.system_properties.get_or_insert_default();
        system.delivery_timestamp = delay.map(|delay| delay.due.into());
        let Some(Delay { due, level, .. }) = delay else { return Ok(true) };
        let mut put = |name: &str, value: String| drop(reserved.insert(name.to_owned(), value));
        if let Some(level) = level {
            put(properties::DELAY, level.to_string());
        } else if due > now {
            let ahead = due.since(now);
            let max = self.replica.classic_max_delay();
            if ahead > max {
                return Err(InvalidMessage::DeliveryTime { ahead, max }.into());
            }
            put(properties::TIMER_ENQUEUE_MS, now.0.to_string());
            put(properties::TIMER_OUT_MS, due.0.to_string());
            put(properties::TIMER_DEQUEUE_MS, due.0.to_string());
        } else {
            return Ok(true);
        }
        put(properties::REAL_TOPIC, remoting::topic_name(queue.topic.as_str()).to_owned());
        put(properties::REAL_QID, queue.id.to_string());
        if level.is_some() {
            reserved.retain(|name, _| !delay::PROPERTIES[1..].contains(&name.as_str()));
        }
        Ok(true)
    }

    /// A reply goes to the cluster that its request names. A RocketMQ cluster that this one has joined
    /// may have the same name, and would not find the requester. Returns whether the message changed.
    pub(super) fn keep_reply_here(&self, message: &mut Message) -> bool {
        let settings = self.replica.effective_config();
        if !has(message, properties::REPLY_TO_CLIENT) || settings.config.rocketmq.namesrv.is_empty()
        {
            return false;
        }
        let cluster = format!("{}{CLUSTER_SUFFIX}", settings.config.cluster);
        message
            .classic
            .get_or_insert_default()
            .properties
            .insert(properties::CLUSTER.to_owned(), cluster);
        true
    }

    /// Lets a half message wait for its first check as long as it asks, which may be longer than
    /// gRPC allows.
    pub(super) fn extend_immunity(&self, half: &mut v2::Message) {
        let asked = half.user_properties.get(properties::CHECK_IMMUNITY);
        if let Some(asked) = asked.and_then(|text| text.parse().ok()).map(Duration::from_secs) {
            let wait = to_wire(asked.min(self.replica.tunables().transactions.max_age));
            let system = half.system_properties.get_or_insert_default();
            system.orphaned_transaction_recovery_duration = Some(wait);
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::{remoting::PlainEncoder, remoting::send::Envelope};

    use super::*;

    #[test]
    fn a_message_with_a_property_that_is_handled_here_is_not_plain() {
        let envelope = Envelope {
            topic: "t".parse().unwrap(),
            sys_flag: 0,
            reconsume_times: 0,
            born: Timestamp(1),
            born_host: ([127, 0, 0, 1], 1).into(),
            now: Timestamp(1),
            nonce: 1,
        };
        let is_plain = |name| {
            let text = format!("UNIQ_KEY\x01id\x02{name}\x011");
            PlainEncoder::default().encode(&envelope, 0, &text, b"body").is_some()
        };
        assert!(is_plain("colour"));
        let others = [properties::PRIORITY, properties::TRANSACTION, properties::REPLY_TO_CLIENT];
        for name in
            UNSUPPORTED.map(|(name, _)| name).into_iter().chain(delay::PROPERTIES).chain(others)
        {
            assert!(!is_plain(name), "{name}");
        }
    }
}
