//! allocateMQ, topicClusterList.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    Topic,
    admin::{DescribeTopicRequest, QueueInfo},
};
use serde::Serialize;

use crate::{
    admin::session::Session,
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct Allocate {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Consumers to allocate the queues to, comma-separated.
    #[arg(short = 'i', long = "ipList", value_delimiter = ',', required = true)]
    consumers: Vec<String>,
}

#[derive(Serialize)]
struct Allocation<'a> {
    topic: &'a str,
    consumers: Vec<Share<'a>>,
}

#[derive(Serialize)]
struct Share<'a> {
    consumer: &'a str,
    queues: Vec<Queue<'a>>,
}

#[derive(Serialize)]
struct Queue<'a> {
    broker: &'a str,
    queue: u32,
}

impl Allocate {
    /// Uses the pull consumers' assignment rule: contiguous ranges, as even as possible.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let queues = queues(session, &self.topic).await?;
        let consumers = BTreeSet::from_iter(self.consumers);

        let mut rows = Rows::new(["consumer", "broker", "queue"]);
        let mut shares = Vec::new();
        for (number, consumer) in consumers.iter().enumerate() {
            let mut mine = Vec::new();
            for queue in &queues[share(queues.len(), consumers.len(), number)] {
                rows.push([
                    consumer.clone(),
                    queue.broker_name.clone(),
                    queue.queue_id.to_string(),
                ]);
                mine.push(Queue { broker: &queue.broker_name, queue: queue.queue_id });
            }
            shares.push(Share { consumer, queues: mine });
        }
        Ok(Report::new(Allocation { topic: self.topic.as_str(), consumers: shares }).rows(rows))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Clusters {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
}

#[derive(Serialize)]
struct TopicClusters<'a> {
    topic: &'a str,
    clusters: BTreeSet<&'a str>,
}

impl Clusters {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let queues = queues(session, &self.topic).await?;
        let groups = session.broker_groups().await?;
        let cluster_of = |queue: &QueueInfo| {
            let group = groups.iter().find(|group| group.broker_name == queue.broker_name);
            group.map(|group| group.cluster.as_str())
        };
        let clusters: BTreeSet<_> = queues.iter().filter_map(cluster_of).collect();

        let mut rows = Rows::new(["cluster"]);
        clusters.iter().for_each(|&cluster| rows.push([cluster.to_owned()]));
        Ok(Report::new(TopicClusters { topic: self.topic.as_str(), clusters }).rows(rows))
    }
}

/// All queues of a topic, in order.
async fn queues(session: &Session, topic: &Topic) -> Result<Vec<QueueInfo>> {
    let request = DescribeTopicRequest { topic: topic.to_string() };
    let response = session.call(request).await?;
    let mut queues = response.queues;
    if queues.is_empty() {
        bail!(Failure::NotDone(format!("no queue of topic {topic} is known")));
    }
    queues.sort_by(|a, b| (&a.broker_name, a.queue_id).cmp(&(&b.broker_name, b.queue_id)));
    Ok(queues)
}

/// RocketMQ's AllocateMessageQueueAveragely: the first consumers get the remainder, one queue each.
fn share(queues: usize, consumers: usize, number: usize) -> std::ops::Range<usize> {
    let each = queues / consumers;
    let more = queues % consumers;
    let from = number * each + number.min(more);
    from..from + each + usize::from(number < more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_queue_has_one_consumer() {
        for (queues, consumers) in [(8, 3), (2, 3), (9, 3), (1, 1)] {
            let shares: Vec<usize> =
                (0..consumers).flat_map(|number| share(queues, consumers, number)).collect();
            assert_eq!(shares, (0..queues).collect::<Vec<_>>(), "{queues} {consumers}");
        }
        assert_eq!((share(8, 3, 0), share(8, 3, 2)), (0..3, 6..8));
    }
}
