//! The stored parts of a consumer group, and the effect of a change on them.

use std::collections::HashMap;

use super::topic::changed_attributes;
use crate::{
    ConsumerGroup, InvalidName, Topic,
    admin::{
        Attributes, GroupConfig, GroupOptions, GroupSpec, LimitedKind, RetryBackoff, SpecParts,
        SwitchGroup,
    },
    filter::InvalidFilter,
    lite::{AllGroupAttributes, InvalidAttribute},
};

/// RocketMQ's 16 retries.
pub const DEFAULT_ATTEMPTS: u32 = 17;
/// RocketMQ's delays between attempts.
pub const DEFAULT_BACKOFF_MS: [u64; 18] = [
    1_000, 5_000, 10_000, 30_000, 60_000, 120_000, 180_000, 240_000, 300_000, 360_000, 420_000,
    480_000, 540_000, 600_000, 1_200_000, 1_800_000, 3_600_000, 7_200_000,
];
/// The request mode of members that pop.
pub const POP: &str = "POP";
/// The request mode of members that pull.
pub const PULL: &str = "PULL";

const MAX_ATTEMPTS: u32 = 1000;
/// The log encodes the count in one byte.
const MAX_BACKOFF_STEPS: usize = 255;

/// A setting that cannot be stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidSpec {
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Attribute(#[from] InvalidAttribute),
    #[error("lane filter: {0}")]
    LaneFilter(#[from] InvalidFilter),
    #[error("{field}: {why}")]
    Field { field: &'static str, why: &'static str },
}

impl InvalidSpec {
    pub(crate) fn new(field: &'static str, why: &'static str) -> Self {
        Self::Field { field, why }
    }
}

/// A consumer group as one broker group stores it, or the newest parts of several.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredGroup {
    /// With the switch.
    pub config: GroupConfig,
    pub options: GroupOptions,
    pub attributes: Attributes,
}

impl StoredGroup {
    /// A consumer group that was created on use: it has the defaults, and no versions.
    pub fn new(name: &str) -> Self {
        Self {
            config: GroupConfig {
                group: name.to_owned(),
                max_attempts: DEFAULT_ATTEMPTS,
                backoff_ms: DEFAULT_BACKOFF_MS.to_vec(),
                ..GroupConfig::default()
            },
            options: GroupOptions { group: name.to_owned(), ..GroupOptions::default() },
            attributes: Attributes {
                kind: LimitedKind::Group.into(),
                name: name.to_owned(),
                ..Attributes::default()
            },
        }
    }

    /// The highest version of its parts.
    pub fn version(&self) -> u64 {
        let of_config = self.config.version.max(self.config.switch_version);
        of_config.max(self.options.version).max(self.attributes.version)
    }

    /// Takes the newer parts of `other`.
    pub fn merge(&mut self, other: &Self) {
        let SpecParts { config, switch, options, attributes, .. } = other.parts_newer_than(self);
        if let Some(config) = config {
            let GroupConfig { disabled, switch_version, .. } = self.config;
            self.config = GroupConfig { disabled, switch_version, ..config };
        }
        if let Some(switch) = switch {
            self.config.disabled = !switch.enabled;
            self.config.switch_version = switch.version;
        }
        if let Some(options) = options {
            self.options = options;
        }
        if let Some(attributes) = attributes {
            self.attributes = attributes;
        }
    }

    /// The parts that a broker group with `other` lacks.
    pub fn parts_newer_than(&self, other: &Self) -> SpecParts {
        let Self { config, options, attributes } = self;
        let switch = || SwitchGroup {
            group: config.group.clone(),
            enabled: !config.disabled,
            version: config.switch_version,
        };
        SpecParts {
            group: config.group.clone(),
            config: (config.version > other.config.version).then(|| config.clone()),
            switch: (config.switch_version > other.config.switch_version).then(switch),
            options: (options.version > other.options.version).then(|| options.clone()),
            attributes: (attributes.version > other.attributes.version).then(|| attributes.clone()),
            ..SpecParts::default()
        }
    }

    /// The specification, with every setting present.
    pub fn spec(&self) -> GroupSpec {
        let Self { config, options, attributes } = self;
        GroupSpec {
            group: config.group.clone(),
            enabled: Some(!config.disabled),
            fifo: Some(config.fifo),
            max_attempts: Some(config.max_attempts),
            backoff: Some(RetryBackoff {
                steps_ms: config.backoff_ms.clone(),
                exponential: config.exponential_backoff,
            }),
            broadcast_disabled: Some(options.broadcast_disabled),
            retries_disabled: Some(options.retries_disabled),
            notify_disabled: Some(options.notify_disabled),
            expire_unread: Some(options.expire_unread),
            ignore_order: Some(options.ignore_order),
            informational: Some(options.informational.clone()),
            request_modes: request_modes(options),
            attributes: attributes.values.clone(),
            lane: options.lane.clone(),
        }
    }

    /// Applies a change, and gives the parts that it names this version. A change that names none
    /// stores the order and retry policy, which creates the consumer group.
    ///
    /// # Errors
    /// The result is invalid.
    pub fn changed(&self, change: &GroupSpec, version: u64) -> Result<Self, InvalidSpec> {
        change.group.parse::<ConsumerGroup>()?;
        let mut new = self.clone();
        if let Some(enabled) = change.enabled {
            new.config.disabled = !enabled;
            new.config.switch_version = version;
        }
        if !change.attributes.is_empty() {
            let values = changed_attributes(&self.attributes.values, &change.attributes);
            new.attributes.values = AllGroupAttributes::parse(&values)?.to_map();
            new.attributes.version = version;
        }
        new.change_options(change, version)?;
        let names_config =
            change.fifo.is_some() || change.max_attempts.is_some() || change.backoff.is_some();
        if names_config || new.version() < version {
            new.change_config(change, version)?;
        }
        Ok(new)
    }

    fn change_config(&mut self, change: &GroupSpec, version: u64) -> Result<(), InvalidSpec> {
        let config = &mut self.config;
        config.version = version;
        config.fifo = change.fifo.unwrap_or(config.fifo);
        config.max_attempts = match change.max_attempts {
            None => config.max_attempts,
            Some(0) => DEFAULT_ATTEMPTS,
            Some(attempts @ ..=MAX_ATTEMPTS) => attempts,
            Some(_) => return Err(InvalidSpec::new("max_attempts", "must be at most 1000")),
        };
        let Some(RetryBackoff { steps_ms, exponential }) = &change.backoff else { return Ok(()) };
        config.exponential_backoff = *exponential;
        config.backoff_ms = match exponential {
            Some(it) if it.initial_ms == 0 || it.max_ms < it.initial_ms || it.multiplier == 0 => {
                let why = "needs an initial delay, a maximum not below it, and a multiplier";
                return Err(InvalidSpec::new("backoff", why));
            }
            Some(_) => Vec::new(),
            None if steps_ms.len() > MAX_BACKOFF_STEPS => {
                return Err(InvalidSpec::new("backoff", "must have at most 255 steps"));
            }
            None if steps_ms.is_empty() => DEFAULT_BACKOFF_MS.to_vec(),
            None => steps_ms.clone(),
        };
        Ok(())
    }

    fn change_options(&mut self, change: &GroupSpec, version: u64) -> Result<(), InvalidSpec> {
        let options = &mut self.options;
        // It comes with every change of the order, and most consumer groups need no options.
        let ignore_order = change.ignore_order.filter(|given| *given != options.ignore_order);
        for (stored, given) in [
            (&mut options.broadcast_disabled, change.broadcast_disabled),
            (&mut options.retries_disabled, change.retries_disabled),
            (&mut options.notify_disabled, change.notify_disabled),
            (&mut options.expire_unread, change.expire_unread),
            (&mut options.ignore_order, ignore_order),
        ] {
            if let Some(given) = given {
                *stored = given;
                options.version = version;
            }
        }
        if let Some(informational) = &change.informational {
            options.informational.clone_from(informational);
            options.version = version;
        }
        if let Some(lane) = &change.lane {
            options.lane = Some(lane.applied_to(&change.group, options.lane.as_ref())?);
            options.version = version;
        }
        if change.request_modes.is_empty() {
            return Ok(());
        }
        let modes = changed_attributes(&request_modes(options), &change.request_modes);
        options.pop_topics.clear();
        options.pull_topics.clear();
        for (topic, mode) in modes {
            Topic::check(&topic)?;
            match mode.as_str() {
                POP => options.pop_topics.push(topic),
                PULL => options.pull_topics.push(topic),
                _ => return Err(InvalidSpec::new("request mode", "must be POP or PULL")),
            }
        }
        options.pop_topics.sort();
        options.pull_topics.sort();
        options.version = version;
        Ok(())
    }
}

fn request_modes(options: &GroupOptions) -> HashMap<String, String> {
    let popped = options.pop_topics.iter().map(|topic| (topic.clone(), POP.to_owned()));
    let pulled = options.pull_topics.iter().map(|topic| (topic.clone(), PULL.to_owned()));
    pulled.chain(popped).collect()
}
