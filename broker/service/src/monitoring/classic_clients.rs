//! Counts the classic clients of the broker group.

use std::collections::{BTreeMap, BTreeSet};

use proto::ConsumerGroup;
use proto::classic::{Client, Consumer};

use super::label::ClientLibrary;

/// The producer group that every Java client has for its own use.
pub(crate) const INNER_PRODUCER: &str = "CLIENT_INNER_PRODUCER";
/// The longest name of a language that becomes a label.
const LANGUAGE_CHARS: usize = 16;

/// A client counts once for each of its groups, however many nodes it is connected to.
#[derive(Debug, Default)]
pub(crate) struct ClassicCounts {
    pub(crate) producers: BTreeMap<ClientLibrary, u64>,
    pub(crate) consumers: BTreeMap<(ConsumerGroup, &'static str, ClientLibrary), u64>,
    /// The producers of applications, without [`INNER_PRODUCER`].
    pub(crate) application_producers: usize,
    pub(crate) all_consumers: usize,
}

impl ClassicCounts {
    pub(crate) fn of<'a>(connections: impl Iterator<Item = &'a Client>) -> Self {
        let mut counts = Self::default();
        let mut producers = BTreeSet::new();
        let mut consumers = BTreeSet::new();
        for client in connections {
            for group in &client.producer_groups {
                if producers.insert((&client.client_id, group)) {
                    *counts.producers.entry(library(client)).or_default() += 1;
                    counts.application_producers += usize::from(group != INNER_PRODUCER);
                }
            }
            for member in &client.consumers {
                if let Ok(group) = member.group.parse()
                    && consumers.insert((&client.client_id, &member.group))
                {
                    let labels = (group, consume_mode(member), library(client));
                    *counts.consumers.entry(labels).or_default() += 1;
                }
            }
        }
        Self { all_consumers: consumers.len(), ..counts }
    }
}

fn consume_mode(member: &Consumer) -> &'static str {
    match member.consume_type.as_str() {
        "CONSUME_ACTIVELY" => "pull",
        "CONSUME_POP" => "pop",
        _ => "push",
    }
}

/// With RocketMQ's label values, such as `java` and `v4_9_8`.
fn library(client: &Client) -> ClientLibrary {
    let is_plain = (1..=LANGUAGE_CHARS).contains(&client.language.len())
        && client
            .language
            .chars()
            .all(|character| character.is_ascii_alphabetic() || character == '_');
    let language = if is_plain { client.language.to_lowercase() } else { "other".to_owned() };
    let version = match proto::remoting::version_name(client.version) {
        Some(name) => format!("v{}", name.to_lowercase().replace(['.', '-'], "_")),
        None => client.version.to_string(),
    };
    ClientLibrary { language, version }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_those_of_rocketmq_and_need_no_escaping() {
        let labels = |language: &str, version| {
            let labels =
                library(&Client { language: language.into(), version, ..Client::default() });
            format!("{} {}", labels.language, labels.version)
        };
        assert_eq!(labels("JAVA", 409), "java v4_9_8");
        assert_eq!(labels("NODE_JS", 512), "node_js v5_5_0_snapshot");
        assert_eq!(labels("a\"b", 63), "other 63");
    }
}
