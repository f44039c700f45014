//! Warns of the guarantees that `deleteTopic -b --force` gives up, beside the messages.

use proto::{
    BrokerName, Topic,
    admin::{ListQueueConfigsRequest, QueueConfig},
};

use super::retention::in_words;
use crate::{admin::session::Session, terminal};

/// The broker group may be down. The topic's other hosts have the same deduplication settings.
pub(super) async fn warn(session: &Session, topic: &Topic, broker: &BrokerName) {
    let request = ListQueueConfigsRequest { topic: topic.to_string(), ..Default::default() };
    let hosts = session.partial(request).await.unwrap_or_default().queues;

    let deduplication = hosts.iter().find_map(|host| host.keys.as_ref()?.deduplication.as_ref());
    if let Some(settings) = deduplication {
        terminal::warn(&format!(
            "{topic} forgets the keys that {broker} has stored within {}, so repeats of those messages are stored again",
            in_words(settings.window_ms)
        ));
    } else if hosts.is_empty() {
        terminal::warn(&format!(
            "the settings of {topic} could not be read; if it deduplicates, it forgets the keys that {broker} has stored"
        ));
    }

    let is_closed_there =
        |host: &QueueConfig| host.broker_name == broker.as_str() && host.write_queues == 0;
    if !hosts.iter().any(is_closed_there) {
        terminal::warn(&format!(
            "removing writable queues of {topic} can reorder the messages of classic producers with a queue selector"
        ));
    }
}
