//! Ordered messages with unmodified official clients: producers in several languages share a topic,
//! consumers get each message group in order, and an unprocessable message becomes a dead letter.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::admin;
use tests::Cluster;
use tests::official::{Language, Official};

use crate::calls::put_fifo_topic;

const TIMEOUT: Duration = Duration::from_secs(90);
const COUNT: usize = 30;
const MESSAGE_GROUPS: usize = 3;
/// In the middle of its message group.
const POISONED: &str = "python-10";

async fn set_up(groups: &[&str]) -> Cluster {
    let cluster = Cluster::of(1).start().await;
    put_fifo_topic(&cluster, 4).await;
    for group in groups {
        let config = admin::GroupConfig {
            group: (*group).to_owned(),
            fifo: true,
            max_attempts: 2,
            backoff_ms: vec![1000],
            ..Default::default()
        };
        cluster.consumer_group(config).await;
    }
    cluster
}

fn start(cluster: &Cluster, language: Language, mode: &str, options: &[(&str, &str)]) -> Official {
    let endpoints = cluster.access_points()[0].to_string();
    let mut all = vec![("endpoints", endpoints.as_str()), ("seconds", "90")];
    all.extend(options);
    Official::start(language, mode, cluster.scratch.path(), &all, &[], None)
}

/// Asserts that the first deliveries of each message group are in send order.
fn assert_in_order(client: &Official) {
    let mut last: BTreeMap<(String, usize), usize> = BTreeMap::new();
    for line in client.of("received") {
        let body = line.body.expect("it has one");
        let (prefix, number) = body.rsplit_once('-').expect("<prefix>-<number>");
        let number: usize = number.parse().expect("a number");
        let last = last.entry((prefix.to_owned(), number % MESSAGE_GROUPS)).or_insert(number);
        assert!(
            *last == number || *last + MESSAGE_GROUPS == number,
            "{body} came after {prefix}-{last}"
        );
        *last = number;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn official_clients_send_and_receive_in_order() {
    let cluster = set_up(&["python-push", "node-push", "python-simple"]).await;
    let count = COUNT.to_string();
    let groups = MESSAGE_GROUPS.to_string();
    let all = (2 * COUNT).to_string();
    for language in [Language::Python, Language::Node] {
        let options = [
            ("topic", "orders"),
            ("prefix", language.name()),
            ("count", &count),
            ("message-groups", &groups),
        ];
        let mut producer = start(&cluster, language, "produce", &options);
        producer.done(TIMEOUT).await;
        assert_eq!(producer.of("sent").len(), COUNT, "{:?}", producer.of("failed"));
    }
    let all_but_one = (2 * COUNT - 1).to_string();
    let consumers = [
        (Language::Python, "push", "python-push", &all_but_one, Some(POISONED)),
        (Language::Node, "push", "node-push", &all_but_one, Some(POISONED)),
        (Language::Python, "simple", "python-simple", &all, None),
    ];
    for (language, mode, group, count, poisoned) in consumers {
        let mut options = vec![("topic", "orders"), ("group", group), ("count", count.as_str())];
        options.extend(poisoned.map(|body| ("fail-body", body)));
        let mut consumer = start(&cluster, language, mode, &options);
        consumer.done(TIMEOUT).await;
        assert_in_order(&consumer);
        let Some(poisoned) = poisoned else { continue };
        let received = consumer.of("received");
        let tries = received.iter().filter(|line| line.body.as_deref() == Some(poisoned));
        assert_eq!(tries.count(), 2, "{}: the group's max_attempts", language.name());
        let dlq = format!("%DLQ%{group}");
        let options = [("topic", dlq.as_str()), ("group", "undertaker"), ("count", "1")];
        let mut dlq_reader = start(&cluster, Language::Python, "simple", &options);
        dlq_reader.done(TIMEOUT).await;
        let dead = dlq_reader.of("received");
        let bodies: Vec<_> = dead.iter().filter_map(|line| line.body.as_deref()).collect();
        assert_eq!(bodies, [poisoned]);
    }
    cluster.finish().await;
}
