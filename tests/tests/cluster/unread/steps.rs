//! The operator's side of the tests: what the brokers store and hold, and the remedies.

use std::time::Duration;

use proto::admin;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually, mqadmin};

use crate::delivery::admin;

/// Retention runs every few seconds, so faster polls would only cost CPU time.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// The messages in the topic's queues, in all broker groups.
pub(super) async fn stored(cluster: &Cluster, topic: &str) -> Result<u64, String> {
    let request = admin::DescribeTopicRequest { topic: topic.into() };
    let response = cluster.nameservers[0].rpc().admin().describe_topic(request).await;
    let response = response.map_err(|status| status.to_string())?.into_inner();

    match response.error {
        None => Ok(response.queues.iter().map(|queue| queue.max_offset - queue.min_offset).sum()),
        Some(error) => Err(error.message),
    }
}

/// The topic in each broker group, after a pause.
async fn poll_stats(cluster: &Cluster, topic: &str) -> Result<Vec<admin::TopicStats>, String> {
    tokio::time::sleep(POLL_PAUSE).await;
    let request =
        admin::ListStatsRequest { topic: topic.into(), with_topics: true, ..Default::default() };
    let response = cluster.nameservers[0].rpc().admin().list_stats(request).await;
    let response = response.map_err(|status| status.to_string())?.into_inner();

    response.error.map_or(Ok(response.topics), |error| Err(error.message))
}

pub(super) async fn until_stored(cluster: &Cluster, topic: &str, wanted: impl Fn(u64) -> bool) {
    eventually(&format!("{topic} has the expected messages"), CATCH_UP, async || {
        tokio::time::sleep(POLL_PAUSE).await;
        let count = stored(cluster, topic).await?;
        if wanted(count) { Ok(()) } else { Err(format!("{count} messages")) }
    })
    .await;
}

pub(super) async fn until_empty(cluster: &Cluster, topic: &str) {
    until_stored(cluster, topic, |count| count == 0).await;
}

/// Checks the messages that each consumer group keeps past their time, in each broker group.
/// `expected` is sorted.
pub(super) async fn is_held(
    cluster: &Cluster,
    topic: &str,
    expected: &[(&str, u64)],
) -> Result<(), String> {
    let stats = poll_stats(cluster, topic).await?;
    let holds = stats.iter().flat_map(|part| &part.holds);
    let mut found: Vec<_> = holds.map(|hold| (hold.group.as_str(), hold.messages)).collect();
    found.sort_unstable();

    if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
}

/// Waits until a round of retention has found these messages overdue, and has kept them.
pub(super) async fn until_held(cluster: &Cluster, topic: &str, expected: &[(&str, u64)]) {
    let condition = format!("{topic} is held by {expected:?}");
    eventually(&condition, CATCH_UP, async || is_held(cluster, topic, expected).await).await;
}

/// Waits until the topic is refused for its own backlog, or no longer is.
pub(super) async fn until_refusal_is(cluster: &Cluster, topic: &str, expected: bool) {
    eventually(&format!("the refusal of {topic} is {expected}"), CATCH_UP, async || {
        let stats = poll_stats(cluster, topic).await?;
        let is_refused = stats.iter().any(|part| part.refusal.is_some());
        if is_refused == expected { Ok(()) } else { Err(format!("{stats:?}")) }
    })
    .await;
}

/// Waits until exactly this many transactions are parked.
pub(super) async fn until_parked(cluster: &Cluster, count: usize) -> Vec<admin::Transaction> {
    eventually(&format!("{count} transactions are parked"), CATCH_UP, async || {
        tokio::time::sleep(POLL_PAUSE).await;
        let request = admin::ListTransactionsRequest { parked_only: true, ..Default::default() };
        let response = cluster.nameservers[0].rpc().admin().list_transactions(request).await;
        let response = response.map_err(|status| status.to_string())?.into_inner();

        let is_complete = response.error.is_none() && response.transactions.len() == count;
        if is_complete { Ok(response.transactions) } else { Err(format!("{response:?}")) }
    })
    .await
}

pub(super) async fn configure(cluster: &Cluster, key: &str, value: &str) {
    admin(cluster, &format!("updateBrokerConfig -k {key} -v {value}")).await;
}

/// Runs a command as it is written, and confirms it if it asks for that.
pub(super) async fn run_confirmed(cluster: &Cluster, line: &str) {
    let endpoint = cluster.nameservers[0].address.to_string();
    let (code, output) = mqadmin::run(cluster, &endpoint, line, mqadmin::TIMEOUT).await;
    if code != 0 {
        assert!(output.contains("--yes"), "{line}: {output}");
        admin(cluster, &format!("{line} --yes")).await;
    }
}

/// The `mqadmin` command lines that a text quotes, without the program's name.
pub(super) fn commands_in(text: &str) -> Vec<&str> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted.filter_map(|line| line.strip_prefix("mqadmin ")).collect()
}

#[track_caller]
pub(super) fn assert_names(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is not in: {text}");
    }
}
