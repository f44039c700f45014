//! The read count, write count and permission of a topic on each broker.

use proto::admin::{ListQueueConfigsRequest, QueueConfig, QueueInfo, TopicHost, TopicSpec};
use serde::Serialize;

use crate::{
    admin::session::Session,
    failure::Failure,
    output::{Report, Rows},
};

/// The counts in the result of a change.
pub(crate) fn of_spec(spec: Option<TopicSpec>) -> Vec<QueueConfig> {
    let of_host = |host: TopicHost| QueueConfig {
        read_queues: host.read_queues(),
        write_queues: host.write_queues(),
        permission: host.permission(),
        broker_name: host.broker_name,
        options: host.options,
        ..Default::default()
    };
    spec.into_iter().flat_map(|spec| spec.hosts).map(of_host).collect()
}

/// The queue counts of one topic, or of all if `topic` is empty.
pub(crate) async fn list(session: &Session, topic: &str) -> Result<Vec<QueueConfig>, Failure> {
    let request = ListQueueConfigsRequest { topic: topic.to_owned(), ..Default::default() };
    Ok(session.call(request).await?.queues)
}

#[derive(Serialize)]
pub(super) struct Counts<'a> {
    broker: &'a str,
    read_queues: u32,
    write_queues: u32,
    permission: &'static str,
}

impl<'a> Counts<'a> {
    pub(super) fn of(config: &'a QueueConfig) -> Self {
        let QueueConfig { read_queues, write_queues, .. } = *config;
        let permission = config.allowed().as_str_name();
        Self { broker: &config.broker_name, read_queues, write_queues, permission }
    }
}

/// Adds a table of the counts to a report, if read and write counts or permissions differ.
pub(crate) fn shown(report: Report, queues: &[QueueConfig], held: &[QueueInfo]) -> Report {
    let report = unread(queues, held).into_iter().fold(report, Report::line);
    let is_plain = |config: &QueueConfig| {
        config.read_queues == config.write_queues && config.permission == queues[0].permission
    };
    if queues.iter().all(is_plain) {
        return report;
    }
    let mut rows = Rows::new(["broker", "read queues", "write queues", "permission"]);
    for config in queues {
        rows.push([
            config.broker_name.clone(),
            config.read_queues.to_string(),
            config.write_queues.to_string(),
            config.allowed().as_str_name().to_owned(),
        ]);
    }
    report.rows(rows)
}

/// A warning for each broker whose queues beyond the read count hold messages.
fn unread(queues: &[QueueConfig], held: &[QueueInfo]) -> Vec<String> {
    let warning = |config: &QueueConfig| {
        let is_unread = |queue: &&QueueInfo| {
            queue.broker_name == config.broker_name && queue.queue_id >= config.read_queues
        };
        let count = |queue: &QueueInfo| queue.max_offset.saturating_sub(queue.min_offset);
        let messages: u64 = held.iter().filter(is_unread).map(count).sum();
        (messages > 0).then(|| {
            format!(
                "warning: {messages} messages on {} are in queues beyond its read count of {}; no \
                 consumer gets them until -r is raised",
                config.broker_name, config.read_queues
            )
        })
    };
    queues.iter().filter_map(warning).collect()
}
