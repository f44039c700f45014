//! No command gives up order or deduplication keys in silence.

use proto::remoting::Frame;
use serde_json::json;
use tests::Cluster;

use super::classic::{Client, until_route};
use super::{A, B, TOPIC, admin, start, try_admin, until_done};

async fn assert_prints(cluster: &Cluster, command: &str, expected: &[&str]) {
    let (code, output) = try_admin(cluster, command).await;
    let has_all = expected.iter().all(|text| output.contains(text));
    assert!(code == 0 && has_all, "{command}: {code}: {output}");
}

/// The request of Apache's `updateTopic` without `-o`.
fn apache_update() -> Frame {
    let update = Frame::new(17).with("topic", TOPIC).with("perm", 6).with("order", false);
    update.with("readQueueNums", 1).with("writeQueueNums", 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn apaches_tools_keep_a_topic_ordered() {
    let cluster =
        start(1, &[A, B], "-w 1 -a +message.type=NORMAL -o true --dedupKey id --dedupSpread true")
            .await;
    for broker in [A, B] {
        Client::of(&cluster, broker, "billing").await.connection.ok(apache_update()).await;
    }
    assert_prints(&cluster, "exportSpec", &["order: true"]).await;

    let unmark = format!("updateTopic -t {TOPIC} -o false");
    assert_prints(&cluster, &unmark, &["queue selector", "stored again"]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apaches_tools_keep_a_consumer_group_ordered() {
    let cluster = start(1, &[A], "-w 1").await;
    admin(&cluster, "updateSubGroup -g ledger -o true").await;
    let mut connection = Client::of(&cluster, A, "ledger").await.connection;

    let of_version_5 = json!({ "groupName": "ledger", "consumeMessageOrderly": false });
    let of_version_4 = json!({ "groupName": "ledger" });
    for config in [of_version_5, of_version_4] {
        connection.ok(Frame::new(200).with_body(config.to_string())).await;
        assert_prints(&cluster, "exportSpec", &["ordered: true"]).await;
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_warns_of_the_order_that_a_file_omits() {
    let cluster = start(1, &[A], "-w 1 -a +message.type=NORMAL -o true").await;
    admin(&cluster, "updateSubGroup -g ledger -o true").await;
    let file = cluster.scratch.path().join("mq.yaml");
    let text = format!("topics:\n  {TOPIC}: {{queues: 1}}\nconsumer_groups:\n  ledger:\n");
    std::fs::write(&file, text).expect("a file");

    let apply = format!("apply -f {}", file.display());
    assert_prints(&cluster, &apply, &["loses its mark", "stops being ordered"]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deduplication_warns_of_queue_selectors_while_no_consumer_runs() {
    let cluster = start(1, &[A, B], "-w 1").await;
    let update = format!("updateTopic -t {TOPIC}");

    assert_prints(
        &cluster,
        &format!("{update} --dedupKey id --dedupSpread true"),
        &["queue selector"],
    )
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_topic_is_reopened_only_with_a_warning() {
    let cluster = Cluster::of(1).groups(2).start().await;
    until_done(&cluster, &format!("updateTopic -t {TOPIC} -b {A} -w 1")).await;
    until_done(&cluster, &format!("reassignTopic -t {TOPIC} -b {B} --routeRefresh 0 --yes")).await;
    until_route(&cluster, &[[1, 0, 6], [1, 1, 6]]).await;

    let mut connection = Client::of(&cluster, A, "billing").await.connection;
    let add_write_perm = Frame::new(327).with("brokerName", A);
    connection.ok(add_write_perm).await;
    let refused = connection.call(apache_update()).await;
    assert!(refused.code != 0 && refused.remark.contains("moved away"), "{}", refused.remark);

    let warning = format!("reopens {TOPIC} on {A}");
    assert_prints(&cluster, &format!("updateTopic -t {TOPIC} -w 1"), &[&warning]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_removal_warns_of_its_keys_and_keeps_the_mark() {
    let cluster = start(1, &[A, B], "-w 1 --dedupKey id --dedupSpread true").await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} -b {B} -o true")).await;
    let remove = format!("deleteTopic -t {TOPIC} -b {B} --force");
    let warning = format!("{TOPIC} forgets the keys");

    cluster.groups[1].kill();
    let (code, output) = try_admin(&cluster, &remove).await;
    assert!(code != 0 && output.contains(&warning), "before the confirmation: {output}");
    cluster.groups[1].start();
    until_done(&cluster, "topicList").await;

    assert_prints(&cluster, &format!("{remove} --yes"), &[&warning, "reorder"]).await;
    assert_prints(&cluster, "exportSpec", &["order: true"]).await;
    cluster.finish().await;
}
