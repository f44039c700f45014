//! Messages that are sent back: their retries and dead letters point to the stored body.

use bytes::Bytes;
use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::operation;
use tests::operation::{alter, retention};
use tests::{Cluster, eventually};

use super::messages::{Record, records};
use super::pop::pop;
use super::{GROUP, TOPIC, of_queue, open_served, pull, send, send_back, ticket, until_served};

const RETRIES: &str = "%RETRY%billing";
const LETTERS: &str = "%DLQ%billing";
const BODY_BYTES: u32 = 256 << 10;

impl Record {
    /// The first record of a response. Checks that it has the body that was sent.
    fn read(input: Bytes) -> Self {
        let record = records(input).remove(0);
        assert!(record.body == body(), "the body has changed");
        record
    }

    fn assert_retry_of(&self, sent: &Frame, times: u32) {
        let names = ["RETRY_TOPIC", "ORIGIN_MESSAGE_ID", "UNIQ_KEY"];
        let found = names.map(|name| self.properties.get(name).map(String::as_str));
        assert_eq!(found, [Some(TOPIC), sent.field("msgId"), Some("ID")]);
        assert_eq!(self.reconsume_times, times);
    }
}

fn body() -> String {
    "abcd".repeat(BODY_BYTES as usize / 4)
}

/// After a second; the third failure makes a dead letter.
fn fail(ticket: u64) -> Frame {
    send_back(ticket).with("delayLevel", 1).with("maxReconsumeTimes", 2)
}

/// With a connection, and the response to the send of the one message.
async fn started(cluster: &Cluster) -> (Connection, Frame) {
    cluster.topic(TOPIC, 1).await;
    let mut connection = open_served(cluster.nameservers[0].address).await;
    let message = send(TOPIC, &body()).with("i", "UNIQ_KEY\u{1}ID\u{2}KEYS\u{1}key");
    let sent = connection.ok(message).await;
    (connection, sent)
}

async fn arrives(connection: &mut Connection, topic: &str, offset: u64) -> Record {
    eventually(&format!("{topic} has offset {offset}"), ELECTION, async || {
        let response = connection.call(pull(offset).with("topic", topic)).await;
        if response.code == 0 { Ok(Record::read(response.body)) } else { Err(response.remark) }
    })
    .await
}

async fn metric(cluster: &Cluster, name: &str) -> f64 {
    cluster.leader().await.0.metric(name).await.expect("a metric")
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_store_no_body_and_survive_the_leader() {
    let cluster = Cluster::of(3).start().await;
    let (mut consumer, sent) = started(&cluster).await;
    let before = metric(&cluster, "raftmq_log_end_offset").await;
    assert!(before > f64::from(BODY_BYTES));

    let (leader, status) = cluster.leader().await;
    consumer.ok(fail(ticket(&sent))).await;
    leader.kill();
    cluster.leader_after(status.term).await;
    until_served(&mut consumer).await;
    let first = arrives(&mut consumer, RETRIES, 0).await;
    first.assert_retry_of(&sent, 1);
    consumer.ok(fail(first.ticket)).await;
    let second = arrives(&mut consumer, RETRIES, 1).await;
    second.assert_retry_of(&sent, 2);
    consumer.ok(fail(second.ticket)).await;
    let letter = arrives(&mut consumer, LETTERS, 0).await;
    letter.assert_retry_of(&sent, 3);

    assert_eq!(operation::redrive(&cluster.nameservers[0].rpc(), GROUP).await, 1);
    arrives(&mut consumer, RETRIES, 2).await.assert_retry_of(&sent, 3);
    let grown = metric(&cluster, "raftmq_log_end_offset").await - before;
    eprintln!("two retries, a dead letter, a redrive and an election took {grown} bytes of log");
    assert!(grown < f64::from(BODY_BYTES / 16), "{grown}");

    let by_key = Frame::new(12).with("key", "key").with("maxNum", 1).with("beginTimestamp", 0);
    let by_key = by_key.with("endTimestamp", i64::MAX);
    for (query, expected) in [
        (by_key.clone().with("topic", RETRIES), second),
        (by_key.with("topic", LETTERS), letter),
        (Frame::new(33).with("offset", first.ticket), first),
    ] {
        assert_eq!(Record::read(consumer.ok(query).await.body), expected);
    }
    let original = arrives(&mut consumer, TOPIC, 0).await;
    assert_eq!((original.reconsume_times, original.properties.get("RETRY_TOPIC")), (0, None));
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retries_outlive_their_message_and_its_segment() {
    let cluster = Cluster::of(1)
        .set("log.retention_grace", "0s")
        .set("log.segment_size", "9MiB")
        .start()
        .await;
    let (mut consumer, sent) = started(&cluster).await;
    consumer.ok(fail(ticket(&sent))).await;
    consumer.ok(send_back(ticket(&sent))).await;
    let filler = "x".repeat(4 << 20);
    for _ in 0..5 {
        consumer.ok(send(TOPIC, &filler)).await;
    }
    assert_eq!(alter(&cluster.nameservers[0].rpc(), retention(TOPIC, 1, 0)).await, None);
    eventually("the first segment is deleted", CATCH_UP, async || {
        let start = metric(&cluster, "raftmq_log_start_offset").await;
        if start > f64::from(BODY_BYTES) { Ok(()) } else { Err(start.to_string()) }
    })
    .await;
    cluster.nodes[0].kill();
    cluster.nodes[0].start();
    until_served(&mut consumer).await;

    assert_ne!(consumer.ok(of_queue(31)).await.fields["offset"], "0");
    assert_ne!(consumer.call(fail(ticket(&sent))).await.code, 0, "it has expired");
    arrives(&mut consumer, LETTERS, 0).await.assert_retry_of(&sent, 1);
    let popped = Record::read(consumer.ok(pop().with("topic", LETTERS)).await.body).properties;
    assert_eq!(popped["ORIGIN_MESSAGE_ID"], sent.fields["msgId"]);
    let retry = arrives(&mut consumer, RETRIES, 0).await;
    retry.assert_retry_of(&sent, 1);
    consumer.ok(send_back(retry.ticket)).await;
    arrives(&mut consumer, LETTERS, 1).await.assert_retry_of(&sent, 2);
    cluster.finish().await;
}
