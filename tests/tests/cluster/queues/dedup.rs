//! A topic with a deduplication key stores each key once.

use std::time::Duration;

use bytes::BufMut;
use proto::remoting::{Frame, Ticket};
use raftmq_client::{Message, Producer, Resolution};
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::{Cluster, eventually};

use super::classic::{Client, until_route};
use super::{A, B, TOPIC, admin, client_config, start, stored, try_admin, until_done};

pub(super) const KEYS: u64 = 24;
pub(super) const COMMIT: i32 = 8;
pub(super) const ROLLBACK: i32 = 12;
pub(super) const MESSAGE_ILLEGAL: i32 = 13;
const SYSTEM_BUSY: i32 = 2;
pub(super) const SERVICE_NOT_AVAILABLE: i32 = 14;

pub(super) async fn producer(cluster: &Cluster) -> Producer {
    let builder = Producer::builder(client_config(cluster)).topic(TOPIC).retries(20);
    builder.checker(|_| async { Resolution::Unknown }).build().await.expect("a producer")
}

pub(super) fn message(key: u64) -> Message {
    Message::new(TOPIC, "body").key(format!("order-{key}"))
}

/// The id and the offset that each key's send is answered with.
async fn send_all(producer: &Producer) -> Vec<(String, i64)> {
    let mut receipts = Vec::new();
    for key in 0..KEYS {
        let receipt = producer.send(message(key)).await.expect("stored");
        receipts.push((receipt.message_id().to_owned(), receipt.offset()));
    }
    receipts
}

fn properties(key: u64) -> String {
    format!("UNIQ_KEY\u{1}ID{key}\u{2}KEYS\u{1}order-{key}")
}

pub(super) fn classic(broker: &str, key: u64) -> Frame {
    let send = Frame::new(310).with("n", broker).with("b", TOPIC).with("e", 0);
    send.with("i", properties(key)).with_body("body")
}

pub(super) fn classic_batch(broker: &str, keys: std::ops::Range<u64>) -> Frame {
    let mut body = Vec::new();
    for text in keys.map(properties) {
        body.put_bytes(0, 16);
        body.put_u32(4);
        body.put_slice(b"body");
        body.put_u16(text.len().try_into().expect("a short text"));
        body.put_slice(text.as_bytes());
    }
    Frame::new(320).with("n", broker).with("b", TOPIC).with("e", 0).with_body(body)
}

pub(super) fn half(key: u64, id: &str) -> Frame {
    let text = format!("UNIQ_KEY={id};KEYS=order-{key};TRAN_MSG=true;PGROUP=shop");
    classic(A, key).with("f", 4).with("i", text.replace('=', "\u{1}").replace(';', "\u{2}"))
}

pub(super) fn end(sent: &Frame, id: &str, resolution: i32) -> Frame {
    let ticket = Ticket::bits_in(&sent.fields["msgId"]).expect("an offset id");
    let end = Frame::new(37).with("commitLogOffset", ticket).with("commitOrRollback", resolution);
    end.with("bname", A).with("msgId", id)
}

pub(super) async fn connect(cluster: &Cluster, broker: &str) -> Connection {
    Client::of(cluster, broker, "any").await.connection
}

pub(super) async fn metric(cluster: &Cluster, name: &str) -> f64 {
    let mut sum = 0.0;
    for group in &cluster.groups {
        sum += group.leader().await.0.metric(name).await.unwrap_or_default();
    }
    sum
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_gets_the_first_response_from_any_producer_and_broker_group() {
    let cluster = start(1, &[A, B], "-w 2 --dedupKey keys").await;
    let first = send_all(&producer(&cluster).await).await;
    assert_eq!(send_all(&producer(&cluster).await).await, first);
    for broker in [A, B] {
        let mut connection = connect(&cluster, broker).await;
        for (key, (_, offset)) in (0..).zip(&first) {
            let repeat = connection.ok(classic(broker, key)).await;
            assert_eq!(repeat.fields["queueOffset"], offset.to_string());
        }
    }
    assert_eq!(stored(&cluster).await, KEYS);
    assert!(crate::delivery::stored(&cluster, TOPIC).await.chunks(2).all(|it| it[0] + it[1] > 0));

    let producer = producer(&cluster).await;
    let other_body = async || producer.send(Message::new(TOPIC, "other").key("order-0")).await;
    let conflict = other_body().await.expect_err("refused");
    assert!(conflict.to_string().contains("with other content"), "{conflict}");

    admin(&cluster, &format!("updateTopic -t {TOPIC} --dedupRefuseConflicts false")).await;
    assert_eq!(other_body().await.expect("a repeat").message_id(), first[0].0);
    assert!((metric(&cluster, "raftmq_dedup_conflicts_total").await - 2.0).abs() < 0.5);

    let error = producer.send(Message::new(TOPIC, "no key")).await.expect_err("refused");
    assert!(error.to_string().contains("deduplicates by keys"), "{error}");
    let without_key = classic(A, 0).with("i", "UNIQ_KEY\u{1}ID");
    assert_eq!(connect(&cluster, A).await.call(without_key).await.code, MESSAGE_ILLEGAL);
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_is_stored_once_although_its_keys_belong_to_several_broker_groups() {
    let cluster = start(1, &[A, B], "-w 2 --dedupKey keys --dedupSpread true").await;
    let producer = producer(&cluster).await;
    let ids = async |keys: std::ops::Range<u64>| {
        let receipts = producer.send_batch(keys.map(message).collect()).await.expect("stored");
        receipts.iter().map(|it| it.message_id().to_owned()).collect::<Vec<_>>()
    };
    let first = ids(0..16).await;
    assert_eq!(ids(8..24).await[..8], first[8..]);

    let mut tickets = Vec::new();
    for broker in [A, B] {
        let sent = connect(&cluster, broker).await.ok(classic_batch(broker, 16..40)).await;
        tickets.push(sent.fields["msgId"].split(',').map(Ticket::bits_in).collect::<Vec<_>>());
    }
    assert_eq!(tickets[0].len(), 24);
    assert_eq!(tickets[0], tickets[1]);
    assert_eq!(stored(&cluster).await, 40);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_of_placement_or_of_leaders_opens_a_gap() {
    let cluster = Cluster::of(3).groups(2).start().await;
    until_done(&cluster, &format!("updateTopic -t {TOPIC} -b {A} -w 2 --dedupKey keys")).await;
    let producer = producer(&cluster).await;
    let first = send_all(&producer).await;
    let mut connection = connect(&cluster, A).await;
    for change in [
        format!("updateTopic -t {TOPIC} -b {B} -w 3"),
        format!("updateTopic -t {TOPIC} -b {B} -w 0"),
        format!("reassignTopic -t {TOPIC} -b {B} --routeRefresh 0 --yes"),
    ] {
        until_done(&cluster, &change).await;
        assert_eq!(send_all(&producer).await, first, "after {change}");
        for key in 0..KEYS {
            connection.ok(classic(A, key)).await;
        }
    }
    for group in &cluster.groups {
        let (leader, status) = group.leader().await;
        leader.restart();
        group.leader_after(status.term).await;
    }
    assert_eq!(send_all(&producer).await, first);
    assert_eq!(stored(&cluster).await, KEYS);
    let (code, output) = try_admin(&cluster, &format!("deleteTopic -t {TOPIC} -b {A} --yes")).await;
    assert!(code == 1 && output.contains("dedup"), "{code}: {output}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_cannot_be_checked_or_remembered_is_refused_as_retryable() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey keys --dedupSpread true").await;
    let mut connection = connect(&cluster, A).await;
    for key in 0..KEYS {
        connection.ok(classic(A, key)).await;
    }
    let on_a = crate::delivery::stored(&cluster, TOPIC).await[0];
    admin(&cluster, &format!("updateTopic -t {TOPIC} --dedupMaxKeys 1")).await;
    let full = connection.call(classic(A, KEYS)).await;
    assert!(full.code == SYSTEM_BUSY && full.remark.contains("dedup"), "{}", full.remark);

    assert!(cluster.groups[1].nodes[0].stop().await.success());
    for key in 0..KEYS {
        connection.send(classic(A, key)).await;
    }
    let mut known = 0;
    for _ in 0..KEYS {
        let response = connection.next().await.expect("an open connection");
        // A connection to the stopped leader may break only now, which leaves the outcome unknown.
        assert!(
            [0, 1, SYSTEM_BUSY, SERVICE_NOT_AVAILABLE].contains(&response.code),
            "{}",
            response.remark
        );
        known += u64::from(response.code == 0);
    }
    assert_eq!(known, on_a);
    cluster.groups[1].start();
    until_done(&cluster, &format!("topicStatus -t {TOPIC}")).await;
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_and_transactional_messages_are_stored_once() {
    let cluster = start(1, &[A, B], "-w 1 -a +message.type=MIXED --dedupKey keys").await;
    let producer = producer(&cluster).await;
    let due = std::time::UNIX_EPOCH + Duration::from_millis(proto::clock::wall_now().0 + 3_600_000);
    let later = || message(0).deliver_at(due);
    let first = producer.send(later()).await.expect("stored");
    let repeat = producer.send(later()).await.expect("a repeat");
    assert!(first.recall_handle().is_some());
    assert_eq!(repeat.recall_handle(), first.recall_handle());

    producer.send_transactional(message(1)).await.expect("stored").rollback().await.expect("ended");
    for _ in 0..2 {
        producer.send_transactional(message(1)).await.expect("sent").commit().await.expect("ended");
    }
    assert_eq!(stored(&cluster).await, 1);

    // A classic producer ends its transaction at the broker that it chose.
    let mut connection = connect(&cluster, A).await;
    for key in 2..=KEYS {
        let id = format!("ID{key}");
        let sent = connection.ok(half(key, &id)).await;
        connection.ok(end(&sent, &id, COMMIT)).await;
    }
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_topic_leaves_a_classic_send_in_its_queue() {
    let cluster = start(1, &[A, B], "-w 1 -a +message.type=NORMAL -o true --dedupKey id").await;
    let mut connection = connect(&cluster, B).await;
    for key in (0..KEYS).chain(0..KEYS) {
        connection.ok(classic(B, key)).await;
    }
    assert_eq!(crate::delivery::stored(&cluster, TOPIC).await, [0, KEYS]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_settings_are_part_of_the_specification() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey property:order --dedupWindow 2days").await;
    let settings =
        async || admin(&cluster, &format!("topicStatus -t {TOPIC}")).await["dedup"].clone();
    let wanted = json!({ "key": "property:order", "window_ms": 172_800_000, "max_keys": 100_000_000, "refuse_conflicts": true });
    assert_eq!(settings().await, wanted);
    let file = |name: &str| cluster.scratch.path().join(name).display().to_string();
    let (_, exported) = try_admin(&cluster, "exportSpec").await;
    std::fs::write(file("mq.yaml"), exported).expect("a file");
    admin(&cluster, &format!("exportMetadata -f {}", file("metadata.json"))).await;

    let (code, output) =
        try_admin(&cluster, &format!("updateTopic -t {TOPIC} --dedupKey off")).await;
    assert!(code == 0 && output.contains("forgets the keys"), "{code}: {output}");
    assert_eq!(settings().await, json!(null));
    for flags in [
        "--dedupWindow 1h",
        "--dedupKey body",
        "--dedupKey id --dedupWindow 10",
        "--dedupKey id -a +message.type=LITE",
    ] {
        let (code, output) = try_admin(&cluster, &format!("updateTopic -t {TOPIC} {flags}")).await;
        assert!([1, 2].contains(&code), "{flags}: {code}: {output}");
    }
    admin(&cluster, &format!("apply -f {}", file("mq.yaml"))).await;
    assert_eq!(settings().await, wanted);
    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    admin(&cluster, &format!("importMetadata {}", file("metadata.json"))).await;
    assert_eq!(settings().await, wanted);

    admin(&cluster, &format!("updateTopic -t {TOPIC} --dedupKey keys --dedupWindow 1s")).await;
    until_route(&cluster, &[[1, 1, 6], [1, 1, 6]]).await;
    let mut connection = connect(&cluster, A).await;
    eventually("a key leaves the window", DRAIN, async || {
        connection.ok(classic(A, 0)).await;
        let count = stored(&cluster).await;
        if count > 1 { Ok(()) } else { Err(format!("{count} stored")) }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_overtakes_the_rollback_of_its_key_is_not_lost() {
    let cluster = start(1, &[A], "-w 1 --dedupKey keys").await;
    let mut sends = connect(&cluster, A).await;
    let mut ends = connect(&cluster, A).await;
    for (key, second_id) in [(0, "SECOND"), (1, "FIRST")] {
        let first = sends.ok(half(key, "FIRST")).await;
        sends.send(half(key, second_id)).await;
        ends.ok(end(&first, "FIRST", ROLLBACK)).await;
        let second = sends.next().await.expect("a response");
        assert_eq!(second.code, 0, "{}", second.remark);
        ends.ok(end(&second, second_id, COMMIT)).await;
    }
    assert_eq!(stored(&cluster).await, 2);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_counts_repeats_and_stores_nothing_if_a_line_has_no_key() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey keys").await;
    let path = cluster.scratch.path().join("messages.jsonl");
    let import = format!("importMessages -t {TOPIC} -f {}", path.display());
    let line = |key| json!({ "body": "b", "keys": [format!("order-{key}")] }).to_string() + "\n";
    let lines: String = (0..KEYS).chain(0..2).map(line).collect();
    std::fs::write(&path, format!("{lines}{}", json!({ "body": "b" }))).expect("a file");
    let (code, output) = try_admin(&cluster, &import).await;
    assert!(code == 1 && output.contains("nothing was imported"), "{code}: {output}");
    assert_eq!(stored(&cluster).await, 0);

    std::fs::write(&path, lines).expect("a file");
    assert_eq!(admin(&cluster, &import).await["stored"], KEYS);
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}
