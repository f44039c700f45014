//! A send that only looks like a repeat is stored or refused, and never dropped.

use std::time::Duration;

use bytes::BufMut;
use proto::remoting::Frame;
use proto::v2;
use raftmq_client::Message;
use tests::cluster::{DRAIN, ELECTION};
use tests::{Cluster, eventually};

use super::dedup::{
    COMMIT, KEYS, MESSAGE_ILLEGAL, ROLLBACK, SERVICE_NOT_AVAILABLE, classic, classic_batch,
    connect, end, half, message, metric, producer,
};
use super::{A, B, TOPIC, admin, consume, consumer, start, stored, try_admin, until_done};

const HOUR: Duration = Duration::from_secs(3600);

fn with_keys(keys: &str, body: &str) -> Frame {
    classic(A, 0).with("i", format!("KEYS\u{1}{keys}")).with_body(body.to_owned())
}

fn corrected(key: u64) -> Message {
    Message::new(TOPIC, format!("corrected {key}")).key(format!("order-{key}"))
}

async fn add_second_group(cluster: &Cluster) {
    until_done(cluster, &format!("updateTopic -t {TOPIC} -b {B} -w 1")).await;
}

/// Two broker groups, of which only the first has the topic.
async fn start_on_first_group(flags: &str) -> Cluster {
    let cluster = Cluster::of(1).groups(2).start().await;
    until_done(
        &cluster,
        &format!("updateTopic -t {TOPIC} -b {A} -w 1 -a +message.type=MIXED {flags}"),
    )
    .await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resent_half_message_has_its_own_fate() {
    let cluster = start(3, &[A], "-w 1 --dedupKey keys").await;
    let verdicts = [[ROLLBACK, COMMIT], [COMMIT, ROLLBACK], [COMMIT, COMMIT], [ROLLBACK, ROLLBACK]];
    let mut connection = connect(&cluster, A).await;
    let mut ends = Vec::new();
    for (key, attempts) in (0..).zip(verdicts) {
        for verdict in attempts {
            ends.push(end(&connection.ok(half(key, "SAME")).await, "SAME", verdict));
        }
    }

    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    let mut connection = connect(&cluster, A).await;
    for end in ends {
        connection.ok(end).await;
    }

    assert_eq!(stored(&cluster).await, 3);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_is_delivered_once_after_its_key_has_moved() {
    let cluster = start_on_first_group("--dedupKey keys").await;
    let producer = producer(&cluster).await;
    for key in 0..KEYS {
        producer.send(message(key)).await.expect("stored");
    }

    add_second_group(&cluster).await;
    for key in 0..KEYS {
        let begin = async || producer.send_transactional(message(key)).await.expect("sent");
        begin().await.rollback().await.expect("rolled back");
        begin().await.commit().await.expect("committed");
    }

    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_with_one_id_and_other_bodies_are_all_stored() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey id").await;
    let mut connection = connect(&cluster, A).await;
    for number in (0..KEYS).chain(0..KEYS) {
        // All bodies that end with their own CRC-32 have the same one.
        let mut body = number.to_be_bytes().to_vec();
        body.extend(crc32fast::hash(&body).to_le_bytes());
        connection.ok(classic(A, 0).with_body(body)).await;
    }

    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_send_that_differs_only_in_its_key_is_no_retry() {
    let cluster = start(1, &[A], "-w 1").await;
    // Classic clients are served only once a new broker group has raised its feature level.
    connect(&cluster, A).await;
    let rpc = cluster.leader().await.0.rpc();
    for key in ["first", "second", "first", "second"] {
        let system = v2::SystemProperties {
            message_id: "01SAME".into(),
            keys: vec![key.into()],
            message_type: v2::MessageType::Normal.into(),
            ..Default::default()
        };
        let message = v2::Message {
            topic: Some(v2::Resource { name: TOPIC.into(), ..Default::default() }),
            system_properties: Some(system.into()),
            body: "ping".into(),
            ..Default::default()
        };
        rpc.send(&[message], ELECTION).await.expect("stored");
    }

    assert_eq!(stored(&cluster).await, 2);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_with_the_same_words_do_not_collide() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey keys").await;
    let producer = producer(&cluster).await;
    let mut connection = connect(&cluster, A).await;
    for (order, line) in (0..25).map(|number| (number / 5, number % 5)) {
        let key = format!("order {order} line {line}");
        producer.send(Message::new(TOPIC, "paid").key(&key)).await.expect("stored");
        connection.ok(with_keys(&key, "paid")).await;

        let body = format!("{order}/{line}");
        connection.ok(with_keys(&format!("bill {order} line {line}"), &body)).await;
        connection.ok(with_keys(&format!("line {line} bill {order}"), &body)).await;
    }

    assert_eq!(stored(&cluster).await, 50);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recalled_message_can_be_replaced_even_after_its_key_has_moved() {
    let cluster = start_on_first_group("--dedupKey keys").await;
    let producer = producer(&cluster).await;
    let due = std::time::UNIX_EPOCH + Duration::from_millis(proto::clock::wall_now().0) + HOUR;
    let mut handles = Vec::new();
    for key in 0..KEYS {
        let receipt = producer.send(message(key).deliver_at(due)).await.expect("stored");
        let handle = receipt.recall_handle().expect("a handle").to_owned();
        producer.recall(TOPIC, &handle).await.expect("recalled");
        handles.push(handle);
    }

    add_second_group(&cluster).await;
    for (key, handle) in (0..).zip(&handles) {
        let retry = producer.send(message(key).deliver_at(due)).await.expect("a repeat");
        assert_eq!(retry.recall_handle(), Some(handle.as_str()));
        producer.send(corrected(key).deliver_after(Duration::from_secs(1))).await.expect("stored");
    }

    consume(&consumer(&cluster, "ledger").await, handles.len()).await;
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_message_can_return_to_a_version_that_another_broker_group_has_replaced() {
    let cluster = start(1, &[A, B], "-w 1 -a +message.type=MIXED -o true --dedupKey keys").await;
    let producer = producer(&cluster).await;
    let due = proto::clock::wall_now().plus(HOUR).0;

    for (key, last_broker) in [(0, A), (1, B)] {
        let mut handles = std::collections::BTreeSet::new();
        for (id, broker, body) in [(1, A, "ten"), (2, B, "eleven"), (3, last_broker, "ten")] {
            let text =
                format!("UNIQ_KEY\u{1}ID{id}\u{2}KEYS\u{1}{key}\u{2}TIMER_DELIVER_MS\u{1}{due}");
            let send = classic(broker, key).with("i", text).with_body(body);
            let sent = connect(&cluster, broker).await.ok(send).await;

            let handle = &sent.fields["recallHandle"];
            producer.recall(TOPIC, handle).await.expect("recalled");
            handles.insert(handle.clone());
        }
        assert_eq!(handles.len(), 3, "each has a timer of its own, the last on {last_broker}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_frees_the_keys_of_messages_that_have_expired() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").start().await;
    until_done(
        &cluster,
        &format!("updateTopic -t {TOPIC} -b {A} -w 1 --retentionMs 1000 --dedupKey keys"),
    )
    .await;
    let producer = producer(&cluster).await;
    producer.send(message(0)).await.expect("stored");
    eventually("the message expires", DRAIN, async || match stored(&cluster).await {
        0 => Ok(()),
        count => Err(format!("{count} stored")),
    })
    .await;

    producer.send(corrected(0)).await.expect_err("a conflict");
    admin(&cluster, &format!("purgeMessages -t {TOPIC} -e now --yes")).await;
    assert_eq!(producer.send(corrected(0)).await.expect("stored").offset(), 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn purged_messages_can_be_corrected_or_imported_again() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey keys --dedupRefuseConflicts false").await;
    let producer = producer(&cluster).await;
    let send = async |messages: Vec<Message>| producer.send_batch(messages).await.expect("sent");
    let file = cluster.scratch.path().join("orders.jsonl").display().to_string();
    send((0..KEYS).map(message).collect()).await;
    admin(&cluster, &format!("exportMessages -t {TOPIC} -f {file}")).await;
    admin(&cluster, &format!("purgeMessages -t {TOPIC} -e now --yes")).await;

    send((0..KEYS).map(message).collect()).await;
    assert_eq!(stored(&cluster).await, 0);
    send((0..KEYS / 2).map(corrected).collect()).await;
    assert_eq!(stored(&cluster).await, KEYS / 2);

    let imported = admin(&cluster, &format!("importMessages -t {TOPIC} -f {file}")).await;
    assert_eq!(imported["stored"], KEYS / 2);
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordered_repeat_at_another_broker_group_is_recognised_or_refused() {
    let cluster = start(1, &[A, B], "-w 1 -a +message.type=FIFO --dedupKey keys").await;
    for broker in [B, A] {
        let mut connection = connect(&cluster, broker).await;
        for key in 0..KEYS {
            connection.ok(classic(broker, key)).await;
        }
    }
    assert_eq!(crate::delivery::stored(&cluster, TOPIC).await, [0, KEYS]);

    cluster.groups[1].nodes[0].kill();
    let refused = connect(&cluster, A).await.call(classic(A, 0)).await;
    assert_eq!(refused.code, SERVICE_NOT_AVAILABLE, "{}", refused.remark);

    cluster.groups[1].start();
    until_done(&cluster, &format!("topicStatus -t {TOPIC}")).await;
    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_marked_as_ordered_later_still_finds_its_keys() {
    let cluster = start(1, &[A, B], "-w 1 -a +message.type=NORMAL --dedupKey keys").await;
    producer(&cluster).await.send_batch((0..KEYS).map(message).collect()).await.expect("stored");

    admin(&cluster, &format!("updateTopic -t {TOPIC} -o true")).await;
    connect(&cluster, A).await.ok(classic_batch(A, 0..KEYS)).await;

    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_message_without_an_id_has_no_key() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey id").await;
    let mut without_ids = Vec::new();
    for number in 0..KEYS {
        without_ids.put_bytes(0, 16);
        without_ids.put_u32(8);
        without_ids.put_u64(number);
        without_ids.put_u16(0);
    }

    let mut connection = connect(&cluster, A).await;
    connection.ok(classic_batch(A, 0..KEYS)).await;
    for send in [classic_batch(A, 0..0).with_body(without_ids), with_keys("order-1", "body")] {
        let refused = connection.call(send).await;
        assert_eq!(refused.code, MESSAGE_ILLEGAL, "{}", refused.remark);
        assert!(refused.remark.contains("deduplicates by id"), "{}", refused.remark);
    }

    assert_eq!(stored(&cluster).await, KEYS);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_can_refuse_a_known_key_with_another_body() {
    let cluster = start_on_first_group("--dedupKey keys --dedupRefuseConflicts true").await;
    let producer = producer(&cluster).await;
    producer.send_batch((0..KEYS).map(message).collect()).await.expect("stored");
    producer.send_batch(vec![message(KEYS), corrected(0)]).await.expect_err("a conflict");
    assert_eq!(stored(&cluster).await, KEYS);
    assert!((metric(&cluster, "raftmq_dedup_conflicts_total").await - 1.0).abs() < 0.5);

    // A conflict fails no other send of its round.
    let mut connection = connect(&cluster, A).await;
    for key in 0..KEYS {
        connection.send(classic(A, key).with_body("other")).await;
        connection.send(classic(A, KEYS + key)).await;
    }
    let mut refused = 0;
    for _ in 0..2 * KEYS {
        refused += u64::from(connection.next().await.expect("a response").code == MESSAGE_ILLEGAL);
    }
    assert_eq!((refused, stored(&cluster).await), (KEYS, 2 * KEYS));

    // A commit could not report the conflict.
    let open = connection.ok(half(99, "FIRST")).await;
    let other = || half(99, "SECOND").with_body("other");
    assert_eq!(connection.call(other()).await.code, SERVICE_NOT_AVAILABLE);
    connection.ok(end(&open, "FIRST", COMMIT)).await;
    assert_eq!(connection.call(other()).await.code, MESSAGE_ILLEGAL);

    add_second_group(&cluster).await;
    for key in 0..KEYS {
        producer.send(message(key)).await.expect("a repeat");
        let error = producer.send(corrected(key)).await.expect_err("a conflict");
        assert!(error.to_string().contains("dedup_refuse_conflicts"), "{error}");
    }
    assert_eq!(stored(&cluster).await, 2 * KEYS + 1);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_of_conflicts_is_part_of_the_specification() {
    let cluster = start(1, &[A], "-w 1 --dedupKey keys --dedupRefuseConflicts true").await;
    let refuses = async || {
        admin(&cluster, &format!("topicStatus -t {TOPIC}")).await["dedup"]["refuse_conflicts"]
            == true
    };
    let file = |name: &str| cluster.scratch.path().join(name).display().to_string();
    std::fs::write(file("mq.yaml"), try_admin(&cluster, "exportSpec").await.1).expect("a file");
    admin(&cluster, &format!("exportMetadata -f {}", file("metadata.json"))).await;

    for flags in ["--dedupKey id", "--dedupKey off --dedupRefuseConflicts true"] {
        let (code, output) = try_admin(&cluster, &format!("updateTopic -t {TOPIC} {flags}")).await;
        assert!(
            code == 1 && output.contains("dedup_refuse_conflicts"),
            "{flags}: {code}: {output}"
        );
    }

    admin(&cluster, &format!("updateTopic -t {TOPIC} --dedupRefuseConflicts false")).await;
    assert!(!refuses().await);
    admin(&cluster, &format!("apply -f {}", file("mq.yaml"))).await;
    assert!(refuses().await);

    admin(&cluster, &format!("deleteTopic -t {TOPIC} --yes")).await;
    admin(&cluster, &format!("importMetadata {}", file("metadata.json"))).await;
    assert!(refuses().await);
    cluster.finish().await;
}
