//! The settings that client and server exchange over Telemetry. No I/O.

use std::time::Duration;

use proto::{clock, limits, v2};

use crate::{ClientConfig, FilterExpression, ids, retry::Backoff};

/// Maximum number of topics that a producer announces. It gets no transaction checks for others.
const MAX_ANNOUNCED_TOPICS: usize = 1024;

/// The kind of client, with its topics or subscriptions. These may change while it runs.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Role {
    Producer { topics: Vec<String>, attempts: u32 },
    Consumer { kind: v2::ClientType, group: String, subscriptions: Vec<(String, FilterExpression)> },
}

impl Role {
    pub(crate) fn kind(&self) -> v2::ClientType {
        match self {
            Self::Producer { .. } => v2::ClientType::Producer,
            Self::Consumer { kind, .. } => *kind,
        }
    }

    pub(crate) fn group(&self) -> Option<&str> {
        match self {
            Self::Producer { .. } => None,
            Self::Consumer { group, .. } => Some(group),
        }
    }

    pub(crate) fn topics(&self) -> Vec<String> {
        match self {
            Self::Producer { topics, .. } => topics.clone(),
            Self::Consumer { subscriptions, .. } => {
                subscriptions.iter().map(|(topic, _)| topic.clone()).collect()
            }
        }
    }

    pub(crate) fn has_topic(&self, topic: &str) -> bool {
        match self {
            Self::Producer { topics, .. } => topics.iter().any(|known| known == topic),
            Self::Consumer { subscriptions, .. } => {
                subscriptions.iter().any(|(known, _)| known == topic)
            }
        }
    }

    /// Adds a producer's topic, up to [`MAX_ANNOUNCED_TOPICS`] of them. Returns whether it was added.
    pub(crate) fn add_topic(&mut self, topic: &str) -> bool {
        match self {
            Self::Producer { topics, .. }
                if topics.len() < MAX_ANNOUNCED_TOPICS
                    && !topics.iter().any(|known| known == topic) =>
            {
                topics.push(topic.to_owned());
                true
            }
            Self::Producer { .. } | Self::Consumer { .. } => false,
        }
    }

    /// Subscribes, or changes the filter. Returns whether anything changed.
    pub(crate) fn subscribe(&mut self, topic: &str, filter: &FilterExpression) -> bool {
        let Self::Consumer { subscriptions, .. } = self else { return false };
        match subscriptions.iter_mut().find(|(known, _)| known == topic) {
            Some((_, known)) if known == filter => false,
            Some((_, known)) => {
                known.clone_from(filter);
                true
            }
            None => {
                subscriptions.push((topic.to_owned(), filter.clone()));
                true
            }
        }
    }

    /// Returns whether the subscription existed.
    pub(crate) fn unsubscribe(&mut self, topic: &str) -> bool {
        let Self::Consumer { subscriptions, .. } = self else { return false };
        let before = subscriptions.len();
        subscriptions.retain(|(known, _)| known != topic);
        subscriptions.len() < before
    }

    pub(crate) fn to_wire(&self, config: &ClientConfig) -> v2::Settings {
        let mut settings = v2::Settings {
            client_type: Some(self.kind().into()),
            request_timeout: Some(clock::to_wire(config.request_timeout)),
            user_agent: Some(user_agent()),
            ..Default::default()
        };
        settings.pub_sub = Some(match self {
            Self::Producer { topics, attempts } => {
                let attempts = i32::try_from(*attempts).unwrap_or(i32::MAX);
                settings.backoff_policy =
                    Some(v2::RetryPolicy { max_attempts: attempts, strategy: None });
                let topics = topics.iter().map(|topic| config.resource(topic)).collect();
                v2::settings::PubSub::Publishing(v2::Publishing { topics, ..Default::default() })
            }
            Self::Consumer { group, subscriptions, .. } => {
                let entry = |(topic, filter): &(String, FilterExpression)| v2::SubscriptionEntry {
                    topic: Some(config.resource(topic)),
                    expression: Some(filter.to_wire()),
                };
                v2::settings::PubSub::Subscription(v2::Subscription {
                    group: Some(config.resource(group)),
                    subscriptions: subscriptions.iter().map(entry).collect(),
                    ..Default::default()
                })
            }
        });
        settings
    }
}

fn user_agent() -> v2::Ua {
    v2::Ua {
        language: v2::Language::Rust.into(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        platform: std::env::consts::OS.to_owned(),
        hostname: ids::host(),
    }
}

/// Settings chosen by the server. The defaults apply until they arrive.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ServerSettings {
    /// Maximum body size in bytes.
    pub(crate) max_body: usize,
    /// Whether to check a message's type against the types that the topic accepts.
    pub(crate) validate_type: bool,
    pub(crate) backoff: Backoff,
    /// Maximum number of deliveries of a message; consumers only.
    pub(crate) attempts: u32,
    /// Whether the consumer group is ordered.
    pub(crate) fifo: bool,
    pub(crate) receive_batch: usize,
    pub(crate) long_poll: Duration,
}

impl Default for ServerSettings {
    fn default() -> Self {
        Self {
            max_body: limits::BODY_BYTES,
            validate_type: true,
            backoff: Backoff::default(),
            attempts: 17,
            fifo: false,
            receive_batch: limits::RECEIVE_BATCH,
            long_poll: limits::LONG_POLL_MAX,
        }
    }
}

impl ServerSettings {
    /// Missing and invalid values keep their defaults.
    pub(crate) fn from_wire(wire: &v2::Settings) -> Self {
        let mut settings = Self::default();
        if let Some(backoff) = Backoff::from_wire(wire.backoff_policy.as_ref()) {
            settings.backoff = backoff;
        }
        let attempts = wire.backoff_policy.as_ref().map_or(0, |policy| policy.max_attempts);
        if let Some(attempts) = u32::try_from(attempts).ok().filter(|attempts| *attempts > 0) {
            settings.attempts = attempts;
        }
        let positive = |number: i32| usize::try_from(number).ok().filter(|number| *number > 0);
        match &wire.pub_sub {
            Some(v2::settings::PubSub::Publishing(publishing)) => {
                settings.validate_type = publishing.validate_message_type;
                if let Some(bytes) = positive(publishing.max_body_size) {
                    settings.max_body = bytes;
                }
            }
            Some(v2::settings::PubSub::Subscription(subscription)) => {
                settings.fifo = subscription.fifo();
                if let Some(batch) = positive(subscription.receive_batch_size()) {
                    settings.receive_batch = batch;
                }
                let wait = subscription.long_polling_timeout.as_ref().and_then(clock::duration);
                if let Some(wait) = wait.filter(|wait| !wait.is_zero()) {
                    settings.long_poll = wait;
                }
            }
            None => {}
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn senseless_settings_leave_the_defaults() {
        let subscription = v2::Subscription {
            receive_batch_size: Some(0),
            long_polling_timeout: Some(clock::to_wire(Duration::ZERO)),
            ..Default::default()
        };
        let wire = v2::Settings {
            pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
            ..Default::default()
        };
        assert_eq!(ServerSettings::from_wire(&wire), ServerSettings::default());
    }

    #[test]
    fn what_the_server_says_counts() {
        let publishing = v2::Publishing { max_body_size: 7, ..Default::default() };
        let wire = v2::Settings {
            pub_sub: Some(v2::settings::PubSub::Publishing(publishing)),
            ..Default::default()
        };
        let settings = ServerSettings::from_wire(&wire);
        assert_eq!((settings.max_body, settings.validate_type), (7, false));
    }
}
