//! Long links, slow links, firewalls, and a log that is read from a slow disk.

use std::time::{Duration, Instant};

use futures::future::join_all;
use jepsen::Outcome;
use jepsen::db::arguments;
use proto::{clock::wall_now, v2::MessageType};
use serde_json::Value;
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::node::Node;
use tests::port_mapping::PortMapping;
use tests::{Cluster, assert_timing, eventually, scaled};
use tokio::time::sleep;

use super::{TOPIC, admin, advertise, behind_relays, start_with_topic};
use crate::delayed::delayed;

const MB: usize = 1_000_000;

/// A plan with timeouts that a busy machine does not reach.
pub(super) fn long_timeouts() -> ClusterBuilder {
    Cluster::of(3)
        .set("raft.heartbeat_interval", "500ms")
        .set("raft.election_timeout_min", "3s")
        .set("raft.election_timeout_max", "4s")
}

/// The median latency of producers that each send ten messages, with random pauses.
async fn median(producers: usize, send: &impl AsyncFn()) -> Duration {
    let sends = (0..producers).map(async |_| {
        let mut latencies = Vec::new();
        for _ in 0..10 {
            sleep(Duration::from_millis(rand::random_range(0..20))).await;
            let start = Instant::now();
            send().await;
            latencies.push(start.elapsed());
        }
        latencies
    });
    let mut latencies = join_all(sends).await.concat();
    latencies.sort_unstable();
    latencies[latencies.len() / 2]
}

/// Runs `load` until the leader has this many uncommitted entries.
pub(super) async fn fills_pipeline(leader: &Node, entries: u64, load: impl AsyncFn()) {
    let is_full = std::cell::Cell::new(false);
    let watching = eventually("entries are pipelined", CATCH_UP, async || {
        let status = leader.status().await.map_err(|error| error.to_string())?;
        is_full.set(status.last - status.committed >= entries);
        is_full.get().then_some(()).ok_or_else(|| status.to_string())
    });
    tokio::join!(watching, async {
        while !is_full.get() {
            load().await;
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_pipelined_over_a_long_link() {
    let (cluster, relays) = behind_relays(long_timeouts().alone()).await;
    let round_trip = Duration::from_millis(if tests::scale::is_timed() { 100 } else { 200 });
    relays.iter().for_each(|relay| relay.set_round_trip(round_trip));
    let (leader, producer) = start_with_topic(&cluster).await;
    cluster.topic_of("later", 1, MessageType::Delay).await;
    let rpc = leader.rpc();
    let normal = async || assert_eq!(producer.send_one().await, Outcome::Done);
    let later = async || {
        let message = delayed("later", rand::random(), wall_now().plus(3 * round_trip), 64);
        rpc.send(&[message], CATCH_UP).await.unwrap();
    };
    let lone = median(1, &normal).await;
    let several = tokio::join!(median(4, &normal), median(4, &later));
    println!("median of a lone send: {lone:?}; of 4 normal and 4 delayed producers: {several:?}");
    assert_timing!(several.0.max(several.1) <= lone.mul_f64(1.3));
    fills_pipeline(&leader, 3, async || _ = median(8, &normal).await).await;

    let large = producer.with_bodies_of(500 << 10);
    fills_pipeline(&leader, 13, async || assert_eq!(large.send(32, 32).await, 32)).await;
    let start = Instant::now();
    let count = scaled(32, 512);
    assert_eq!(large.send(count, 32).await, count);
    let mib = count as f64 * 500.0 / 1024.0 / start.elapsed().div_duration_f64(round_trip);
    println!("{mib:.1} MiB in a round trip");
    assert_timing!(mib >= 6.0);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_far_peer_is_reported_with_the_timeouts_that_it_needs() {
    let (cluster, relays) = behind_relays(Cluster::of(3)).await;
    relays[2].set_round_trip(Duration::from_millis(150));
    let (leader, _) = start_with_topic(&cluster).await;
    leader.says(0, "set raft.heartbeat_interval=").await;
    let status: Value = admin(&cluster, "raftStatus -b broker-a --json").await.parse().unwrap();
    let [near, far] = [1, 2].map(|n| status["members"][n]["round_trip_ms"].as_f64().unwrap());
    assert!(near < far && far >= 150.0, "{status}");
    assert!(leader.metric("raftmq_raft_peer_round_trip_seconds").await.unwrap() >= 0.15);

    cluster.nodes[2].kill();
    assert_eq!(cluster.producer(TOPIC).with_bodies_of(1000).send(5, 1).await, 5);
    assert!(leader.metric("raftmq_raft_peer_lag_entries").await.unwrap() >= 5.0);
    assert!(leader.metric("raftmq_raft_peer_lag_bytes").await.unwrap() >= 5000.0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_message_crosses_a_slow_link_once() {
    let (cluster, relays) = behind_relays(long_timeouts()).await;
    let producer = start_with_topic(&cluster).await.1.with_bodies_of(4 * MB);
    relays[2].set_bandwidth(Some(600_000));
    // The second time, a new leader has to find the follower's position first.
    for is_down in [false, true] {
        let before = relays[2].bytes();
        if is_down {
            cluster.nodes[2].kill();
        }
        assert_eq!(producer.send_one().await, Outcome::Done);
        if is_down {
            admin(&cluster, "transferLeader -b broker-a -i 2").await;
            cluster.nodes[2].start();
        }
        cluster.replicas_agree().await;
        assert_eq!((relays[2].bytes() - before) / MB as u64, 4, "down: {is_down}");
    }
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarded_send_survives_a_slow_link_and_a_silent_connection() {
    let cluster = long_timeouts().lay_out().await;
    let leader = &cluster.nodes[0];
    let relay = PortMapping::new(cluster.host.free_port(), leader.addresses.client).await;
    let settings = cluster.arguments("broker-a", &cluster.groups[0].peers);
    advertise(leader, &relay.address.to_string(), settings);
    let (_, producer) = start_with_topic(&cluster).await;
    let follower = cluster.nodes[1].rpc();
    let send = async |bytes| {
        let (_, message) = producer.clone().with_bodies_of(bytes).next_message();
        follower.send(&[message], CATCH_UP).await.unwrap();
    };
    relay.set_bandwidth(Some(250_000));
    send(2 * MB).await;
    assert_eq!(relay.bytes() / MB as u64, 2);
    relay.silence();
    let resent = tokio::time::timeout(Duration::from_secs(25), send(100)).await;
    resent.expect("the connection is replaced before its ping times out");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_connection_between_replicas_is_idle_long_enough_to_be_forgotten() {
    const IDLE_LIMIT: Duration = Duration::from_secs(5);
    let (cluster, relays) = behind_relays(long_timeouts()).await;
    let (_, producer) = start_with_topic(&cluster).await;
    let read = async || admin(&cluster, "topicStatus -t orders").await;
    read().await;
    relays.iter().for_each(|relay| relay.forget_idle_connections(IDLE_LIMIT));
    sleep(2 * IDLE_LIMIT).await;
    read().await;
    assert_eq!(producer.send_one().await, Outcome::Done);
    assert_eq!(relays.iter().map(PortMapping::forgotten).sum::<u64>(), 0);
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_continue_while_a_follower_catches_up_from_a_slow_disk() {
    let cluster = Cluster::of(3).alone().lay_out().await;
    // In the short form, one read outlasts the election timeout.
    let (megabytes, rate) = scaled((20, MB), (120, 8 * MB));
    let slow = arguments::settings(&[("fault.disk", format!("slow {rate}"))]);
    cluster.nodes[0].process().set_extra(slow);
    let (leader, producer) = start_with_topic(&cluster).await;
    let follower = &cluster.nodes[2];
    follower.kill();
    let size = scaled(4, 1);
    let large = producer.clone().with_bodies_of(size * MB);
    assert_eq!(large.send(megabytes / size, 1).await, megabytes / size);
    let before = leader.status().await.unwrap();

    let rate_until = async |is_over: &dyn Fn(u64, Duration) -> bool| {
        let start = Instant::now();
        let mut sent = 0.0;
        while !is_over(follower.status().await.map_or(0, |it| it.last), start.elapsed()) {
            assert!(start.elapsed() < 2 * CATCH_UP, "the follower does not catch up");
            for _ in 0..20 {
                let (number, message) = producer.next_message();
                producer.attempt(number, &message).await.expect("no send fails");
                sent += 1.0;
            }
        }
        sent / start.elapsed().as_secs_f64()
    };
    let usual = rate_until(&|_, elapsed| elapsed.as_secs() >= 1).await;
    follower.start();
    let during = rate_until(&|last, _| last >= before.last).await;
    println!("sends a second: {usual:.0}; during the catch-up: {during:.0}");
    assert_timing!(during >= usual / 2.0);
    assert_eq!(cluster.leader().await.1.term, before.term);
    admin(&cluster, "transferLeader -b broker-a -i 2").await;
    cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
}
