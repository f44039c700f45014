//! A reset counts the retries of classic consumers, and `--skipRetries` skips those of its topic.

use serde_json::json;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::shell::{Shell, assert_has};
use crate::remoting::messages::records;
use crate::remoting::{commit, of_queue, pull, send, send_back, ticket, until_served};

const RETRIES: &str = "%RETRY%billing";
const SKIP: &str = "skipAccumulatedMessage -g billing -t orders";
/// The delay levels of a second, and of two hours.
const SOON: u32 = 1;
const LATE: u32 = 18;

/// A classic client of `billing` at one broker group.
struct Consumer {
    connection: Connection,
    broker: String,
}

impl Consumer {
    async fn open(cluster: &Cluster, broker: &str) -> Self {
        let mut connection = Connection::open(cluster.nameservers[0].address).await;
        eventually("classic clients are served", ELECTION, async || {
            let response = connection.call(commit(0).with("bname", broker)).await;
            if response.code == 0 { Ok(()) } else { Err(response.remark) }
        })
        .await;
        Self { connection, broker: broker.to_owned() }
    }

    /// Sends a message, and sends it back.
    async fn fail(&mut self, topic: &str, level: u32) {
        let broker = self.broker.as_str();
        let sent = self.connection.ok(send(topic, topic).with("n", broker)).await;
        let back = send_back(ticket(&sent)).with("delayLevel", level).with("bname", broker);
        self.connection.ok(back).await;
    }

    async fn until_due(&mut self, count: usize) {
        let end = of_queue(30).with("topic", RETRIES).with("bname", self.broker.as_str());
        eventually("the retries are due", ELECTION, async || {
            let response = self.connection.call(end.clone()).await;
            let is_reached = response.field("offset") == Some(&count.to_string());
            if is_reached { Ok(()) } else { Err(format!("{:?}", response.fields)) }
        })
        .await;
    }

    /// The bodies that a pull of the retry topic gets from its start.
    async fn retries(&mut self) -> Vec<String> {
        let request = pull(0).with("topic", RETRIES).with("bname", self.broker.as_str());
        let pulled = records(self.connection.ok(request).await.body);
        pulled.iter().map(|record| String::from_utf8_lossy(&record.body).into_owned()).collect()
    }
}

async fn pending(shell: &Shell<'_>, topic: &str) -> u64 {
    let line = format!("skipAccumulatedMessage -g billing -t {topic} --dryRun");
    shell.json(&line).await["retries"]["pending"].as_u64().expect("a count")
}

#[tokio::test(flavor = "multi_thread")]
async fn skip_retries_ends_those_of_one_topic_on_every_broker_group() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    cluster.topic("refunds", 1).await;
    let mut consumers = Vec::new();
    for broker in ["broker-a", "broker-b"] {
        let mut consumer = Consumer::open(&cluster, broker).await;
        for level in [SOON, LATE] {
            for topic in ["orders", "refunds", "orders", "refunds", "orders"] {
                consumer.fail(topic, level).await;
            }
        }
        consumer.until_due(5).await;
        consumers.push(consumer);
    }

    assert_has(&shell.exits(1, SKIP).await, "12 retries go on, unless you add --skipRetries");
    assert_has(&shell.ok(&format!("{SKIP} --yes")).await, "12 retries of classic consumers");
    let preview = shell.ok(&format!("{SKIP} --skipRetries --dryRun")).await;
    assert_has(&preview, "12 retries of classic consumers would be skipped");
    let reset = "resetOffsetByTime -g billing -t orders -s now --skipRetries --yes";
    shell.exits(2, &format!("{reset} -b broker-a -q 0")).await;
    assert_eq!(pending(&shell, "orders").await, 12);

    assert_eq!(shell.json(&format!("{reset} -b broker-b")).await["retries"]["skipped"], 6);
    let skipped = shell.json(&format!("{SKIP} --skipRetries --yes")).await;
    assert_eq!(skipped["retries"], json!({ "skipped": 6, "pending": 0, "complete": true }));
    assert_eq!(pending(&shell, "refunds").await, 8);
    for consumer in &mut consumers {
        assert_eq!(consumer.retries().await, ["refunds"; 2]);
    }

    let all = format!("skipAccumulatedMessage -g billing -t {RETRIES} --skipRetries --yes");
    assert_eq!(shell.json(&all).await["retries"]["skipped"], 8);
    assert_eq!(pending(&shell, "refunds").await, 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn skip_retries_takes_several_steps_and_survives_the_leader() {
    const EACH: usize = 300;
    let cluster = Cluster::of(3).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 1).await;
    cluster.topic("refunds", 1).await;
    let mut consumer = Consumer::open(&cluster, "broker-a").await;
    for level in [SOON, LATE] {
        for _ in 0..EACH {
            consumer.fail("orders", level).await;
        }
        consumer.fail("refunds", level).await;
    }
    consumer.until_due(EACH + 1).await;

    let skipped = shell.json(&format!("{SKIP} --skipRetries --yes")).await;
    assert_eq!(skipped["retries"]["skipped"], 2 * EACH);
    let progress = shell.json(&format!("consumerProgress -g billing -t {RETRIES}")).await;
    assert_eq!(progress["lag"], 1, "{progress}");

    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    until_served(&mut consumer.connection).await;
    assert_eq!([pending(&shell, "orders").await, pending(&shell, "refunds").await], [0, 2]);
    leader.start();
    cluster.finish().await;
}
