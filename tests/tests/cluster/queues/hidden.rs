//! No read count hides an unread message, unless the operator says so.

use proto::remoting::Frame;
use tests::Cluster;

use super::classic::{Client, until_route};
use super::{A, B, TOPIC, admin, consume, consumer, start, try_admin};

async fn assert_refused(cluster: &Cluster, flags: &str, expected: &str) {
    let (code, output) = try_admin(cluster, &format!("updateTopic -t {TOPIC} {flags}")).await;
    assert!(code == 1 && output.contains(expected), "{flags}: {code}: {output}");
    assert!(output.contains("--hideUnread"), "{output}");
}

#[track_caller]
fn assert_rejects(response: &Frame, expected: &str) {
    assert!(response.code != 0 && response.remark.contains(expected), "{response:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lower_read_count_waits_for_every_consumer_group() {
    let cluster = start(1, &[A, B], "-w 16").await;
    let mut apache = Client::of(&cluster, B, "").await;
    apache.send(0..16, 10, "m").await;
    assert_refused(&cluster, "-r 8 --dryRun", "80 in queues 8 to 15 of broker-b that no").await;

    // This consumer group has an offset only in the other broker group.
    assert_eq!(Client::of(&cluster, A, "billing").await.commit(0, 0).await.code, 0);
    let unread = "80 in queues 8 to 15 of broker-b that billing has not consumed";
    assert_refused(&cluster, "-r 8 --yes", unread).await;
    assert_rejects(&apache.try_update_topic(8, 8, 6).await, unread);
    until_route(&cluster, &[[16, 16, 6], [16, 16, 6]]).await;

    // The refusal's advice works.
    admin(&cluster, &format!("updateTopic -t {TOPIC} -w 8")).await;
    assert_eq!(consume(&consumer(&cluster, "billing").await, 160).await.len(), 160);
    apache.send(0..8, 1, "unread in the remaining queues").await;
    apache.update_topic(8, 8, 6).await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -r 8")).await;
    until_route(&cluster, &[[8, 8, 6], [8, 8, 6]]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lower_read_count_does_not_pass_over_a_broadcasting_consumer() {
    let cluster = start(1, &[A], "-w 2").await;
    let mut member = Client::of(&cluster, A, "caches").await;
    member.join("BROADCASTING").await;
    member.send(0..2, 3, "m").await;
    consume(&consumer(&cluster, "billing").await, 6).await;

    assert_refused(&cluster, "-r 1", "the broadcasting caches may not have read").await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -r 1 --hideUnread")).await;
    until_route(&cluster, &[[1, 1, 6]]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_queue_is_written_and_not_read_by_accident() {
    let cluster = start(1, &[A], "-w 8").await;
    let mut apache = Client::of(&cluster, A, "").await;

    // Apache's `updateTopic -w 16` sends its default read count.
    let refusal = "16 write queues and 8 read queues";
    assert_rejects(&apache.try_update_topic(8, 16, 6).await, refusal);
    assert_refused(&cluster, "-r 8 -w 16", refusal).await;

    let file = cluster.scratch.path().join("mq.yaml");
    std::fs::write(&file, "topics: {orders: {queues: 16, read_queues: 8}}").expect("a file");
    let apply = format!("apply -f {}", file.display());
    for flags in ["--dryRun", "--yes", "--deleteUnread"] {
        let (code, output) = try_admin(&cluster, &format!("{apply} {flags}")).await;
        assert!(code == 1 && output.contains(refusal), "{flags}: {code}: {output}");
    }
    until_route(&cluster, &[[8, 8, 6]]).await;

    // Apache's `updateTopicPerm` repeats the counts that it finds.
    admin(&cluster, &format!("{apply} --hideUnread")).await;
    apache.update_topic(8, 16, 4).await;
    until_route(&cluster, &[[8, 16, 4]]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_send_that_races_with_a_lower_read_count_stays_readable() {
    let cluster = start(1, &[A], "-w 2").await;
    let mut producer = Client::of(&cluster, A, "").await;
    let mut apache = Client::of(&cluster, A, "").await;
    let billing = consumer(&cluster, "billing").await;
    producer.send(0..1, 1, "first").await;
    consume(&billing, 1).await;

    // Whichever comes first, the message must reach a queue that is read.
    for round in 0..20 {
        apache.update_topic(2, 2, 6).await;
        let label = format!("round{round}");
        tokio::join!(apache.try_update_topic(1, 1, 6), producer.send(1..2, 1, &label));
        assert_eq!(consume(&billing, 1).await, [format!("<<<{label}-1-0>>>")].into());
    }
    cluster.finish().await;
}
