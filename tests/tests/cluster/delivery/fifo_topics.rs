//! A FIFO topic arrives in order, also at a consumer group that nobody has configured.

use std::time::Duration;

use proto::remoting::Frame;
use proto::v2::{self, MessageType};
use tests::cluster::CATCH_UP;
use tests::rpc::Rpc;
use tests::{Cluster, eventually};

use super::{HOUR, admin, entry, push_request, receive, send};
use crate::remoting::messages::records;
use crate::remoting::{open_served, pop, push_heartbeat};

const TOPIC: &str = "orders";
const POLL: Duration = Duration::from_millis(200);

/// Offsets 0 to 2 are of one message group, and 3 to 5 of another.
async fn start(replicas: u64) -> Cluster {
    let cluster = Cluster::of(replicas).start().await;
    cluster.topic_of(TOPIC, 1, MessageType::Fifo).await;

    let producer = cluster.producer(TOPIC);
    for name in ["first", "second"] {
        send(&cluster, &producer, 3, |system| system.message_group = Some(name.into())).await;
    }
    cluster
}

async fn push(member: &Rpc, group: &str, topic: &str) -> Vec<v2::Message> {
    member.receive(push_request(group, topic), POLL).await.expect("a receive")
}

fn offsets(messages: &[v2::Message]) -> Vec<i64> {
    let systems = messages.iter().filter_map(|message| message.system_properties.as_ref());
    systems.map(|system| system.queue_offset()).collect()
}

/// Each checkpoint ends in one.
fn popped_offsets(response: Frame) -> Vec<i64> {
    let offset = |checkpoint: &str| checkpoint.rsplit_once(' ')?.1.parse().ok();
    let records = records(response.body);
    records.iter().map(|record| offset(&record.properties["POP_CK"]).expect("an offset")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_push_consumer_gets_one_message_of_each_message_group_at_a_time() {
    let cluster = start(1).await;
    let member = cluster.nodes[0].rpc();

    let first = push(&member, "billing", TOPIC).await;
    assert_eq!(offsets(&first), [0, 3]);
    assert!(push(&member, "billing", TOPIC).await.is_empty());

    // A retry keeps its place.
    let nack = member.change_invisible_duration("billing", TOPIC, entry(&first[0]), Duration::ZERO);
    nack.await.expect("a nack");
    member.ack("billing", TOPIC, vec![entry(&first[1])]).await.expect("an acknowledgement");

    for expected in [&[0, 4][..], &[1, 5], &[2]] {
        let messages = push(&member, "billing", TOPIC).await;
        assert_eq!(offsets(&messages), expected);
        member.ack("billing", TOPIC, messages.iter().map(entry).collect()).await.expect("acked");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_other_topics_of_the_consumer_group_stay_concurrent() {
    let cluster = start(1).await;
    cluster.topic("clicks", 1).await;
    send(&cluster, &cluster.producer("clicks"), 40, |_| {}).await;
    let member = cluster.nodes[0].rpc();

    assert_eq!(push(&member, "billing", TOPIC).await.len(), 2);
    assert_eq!(push(&member, "billing", "clicks").await.len(), 32);
    assert_eq!(push(&member, "billing", "clicks").await.len(), 8);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_simple_consumer_gets_batches_and_holds_their_message_groups_across_a_failover() {
    let cluster = start(3).await;
    assert_eq!(receive(&cluster, "billing", TOPIC, HOUR).await.len(), 6);

    let (leader, _) = cluster.leader().await;
    leader.kill();
    cluster.leader().await;
    let producer = cluster.producer(TOPIC);
    for name in ["first", "third"] {
        send(&cluster, &producer, 1, |system| system.message_group = Some(name.into())).await;
    }

    assert_eq!(receive(&cluster, "billing", TOPIC, HOUR).await.len(), 1);
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_reorder_a_batch_get_none_in_an_ordered_consumer_group() {
    let cluster = start(1).await;
    for group in ["java", "go", "pop"] {
        admin(&cluster, &format!("updateSubGroup -g {group} -o true")).await;
    }

    let member = |language| cluster.nodes[0].rpc().in_language(language);
    assert_eq!(push(&member("JAVA"), "java", TOPIC).await.len(), 6);
    assert_eq!(offsets(&push(&member("GOLANG"), "go", TOPIC).await), [0, 3]);

    let request = pop::pop().with("consumerGroup", "pop").with("initMode", 0);
    let popped = open_served(cluster.nodes[0].addresses.client).await.ok(request).await;
    assert_eq!(records(popped.body).len(), 2);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_consumer_that_shuts_down_holds_up_only_the_message_groups_that_it_has_failed() {
    let cluster = start(3).await;
    let address = cluster.followers().await[0].addresses.client;
    let pop = |group| pop::pop().with("consumerGroup", group).with("initMode", 0);

    // One that only loses its connection may still be at work.
    let mut cut_off = open_served(address).await;
    cut_off.ok(push_heartbeat("cut-off", "audit", "CLUSTERING")).await;
    assert_eq!(popped_offsets(cut_off.ok(pop("audit")).await), [0, 3]);
    drop(cut_off);

    let mut leaving = open_served(address).await;
    leaving.ok(push_heartbeat("leaving", "billing", "CLUSTERING")).await;
    let popped = leaving.ok(pop("billing")).await;
    leaving.ok(pop::change_invisible(&pop::checkpoint(&popped), 600_000)).await;
    leaving.ok(Frame::new(35).with("clientID", "leaving").with("consumerGroup", "billing")).await;
    drop(leaving);

    let mut staying = open_served(address).await;
    let returned = eventually("the unanswered message returns", CATCH_UP, async || {
        let popped = staying.call(pop("billing").with("pollTime", 1000)).await;
        if popped.code == 0 { Ok(popped_offsets(popped)) } else { Err(popped.remark) }
    });
    assert_eq!(returned.await, [3]);
    for group in ["billing", "audit"] {
        assert!(staying.call(pop(group).with("pollTime", 1000)).await.body.is_empty(), "{group}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_explicit_false_turns_the_order_off() {
    let cluster = start(1).await;
    let file = cluster.scratch.path().join("mq.yaml");
    let text = "consumer_groups:\n  filed: {ordered: false}\n  plain: {retries: 3}\n";
    std::fs::write(&file, text).expect("a file");

    admin(&cluster, &format!("apply -f {}", file.display())).await;
    for flags in ["-g off -o false", "-g back -o false", "-g back -o auto", "-g off -r 3"] {
        admin(&cluster, &format!("updateSubGroup {flags}")).await;
    }
    let by_apache = r#"{"groupName":"apache","consumeMessageOrderly":false}"#;
    let mut tool = open_served(cluster.nodes[0].addresses.client).await;
    tool.ok(Frame::new(200).with_body(by_apache)).await;

    let member = cluster.nodes[0].rpc();
    for (group, size) in [("off", 6), ("filed", 6), ("back", 2), ("plain", 2), ("apache", 2)] {
        assert_eq!(push(&member, group, TOPIC).await.len(), size, "{group}");

        let progress = admin(&cluster, &format!("consumerProgress -g {group}")).await;
        assert_eq!(progress["unordered_fifo_topics"][0] == TOPIC, size == 6, "{group}");
    }
    cluster.finish().await;
}
