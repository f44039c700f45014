//! Applications that start after their topic was re-created are left alone.

use std::net::SocketAddr;

use proto::remoting::Frame;
use tests::Cluster;
use tests::classic::Connection;

use super::recreated_topics::{assert_sent_to, recreated};
use super::{GROUP, commit, committed, heartbeat, of_queue, open_served, pull, push_heartbeat};

/// The old topic had readers in the first consumer group, and none in the second.
const GROUPS: [&str; 2] = [GROUP, "newcomers"];

async fn start(replicas: u64) -> (Cluster, SocketAddr) {
    let cluster = recreated(Cluster::of(replicas).start().await, &["former"]).await;
    let address = cluster.nameservers[0].address;
    (cluster, address)
}

/// Pulls five messages, and asserts that they are those from `offset` on.
async fn assert_reads(connection: &mut Connection, group: &str, offset: u64) {
    let request = pull(offset).with("consumerGroup", group).with("maxMsgNums", 5);
    let response = connection.call(request).await;

    let next = (offset + 5).to_string();
    assert_eq!((response.code, response.field("nextBeginOffset")), (0, Some(&*next)), "{group}");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_of_a_job_continues_at_its_checkpoint() {
    let (cluster, address) = start(1).await;
    for group in GROUPS {
        for run in 0..4 {
            // Only the second run lasts until its first heartbeat.
            let mut job = Connection::open(address).await;
            assert_reads(&mut job, group, 5 * run).await;
            if run == 1 {
                job.ok(heartbeat("second-run")).await;
                assert_reads(&mut job, group, 5 * run).await;
            }
        }
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_client_pulls_where_another_has_looked_up_the_end() {
    let (cluster, address) = start(1).await;
    let mut driver = Connection::open(address).await;
    driver.ok(push_heartbeat("driver", "drivers", "CLUSTERING")).await;
    assert_eq!(driver.ok(of_queue(30)).await.fields["offset"], "30");

    for group in GROUPS {
        let mut executor = Connection::open(address).await;
        executor.ok(heartbeat("executor")).await;
        let at_end = executor.call(pull(30).with("consumerGroup", group)).await;
        assert_eq!((at_end.code, at_end.field("nextBeginOffset")), (19, Some("30")), "{group}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_application_that_computes_its_offset_is_served_if_it_insists() {
    let (cluster, address) = start(1).await;
    let mut job = Connection::open(address).await;
    assert_reads(&mut job, "newcomers", 17).await;

    for _ in 0..2 {
        assert_sent_to(&job.call(pull(17)).await, "0");
    }
    assert_reads(&mut job, GROUP, 17).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcasting_consumer_goes_on_over_any_connection_and_under_any_leader() {
    let (cluster, address) = start(3).await;
    let (leader, status) = cluster.leader().await;
    for group in GROUPS {
        let mut cache = Connection::open(address).await;
        assert_reads(&mut cache, group, 0).await;
    }

    leader.restart();
    cluster.leader_after(status.term).await;
    for group in GROUPS {
        let mut cache = open_served(address).await;
        let lite_pull = pull(5).with("consumerGroup", group).with("sysFlag", 20);
        assert_eq!(cache.call(lite_pull).await.code, 0, "{group}");

        cache.ok(push_heartbeat("cache", group, "BROADCASTING")).await;
        assert_reads(&mut cache, group, 10).await;
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_commits_what_it_has_read_over_a_connection_without_heartbeats() {
    let (cluster, address) = start(1).await;
    let mut consumer = Connection::open(address).await;
    consumer.ok(push_heartbeat("vip", GROUP, "CLUSTERING")).await;
    assert_reads(&mut consumer, GROUP, 0).await;

    let mut vip = Connection::open(address).await;
    for offset in [5, 20] {
        vip.send(Frame::one_way(commit(offset))).await;
        assert_eq!(committed(&mut vip).await, "5");
    }
    cluster.finish().await;
}
