//! Network partitions between running replicas.

use std::time::{Duration, Instant};

use jepsen::Outcome;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::network::{Network, in_own_network};
use tests::status::{Role, Status};
use tests::{Cluster, Producer, eventually};

/// Several election timeouts.
const PARTITION: Duration = Duration::from_secs(8);
/// The longest gap between successful sends without an election. Allows for a busy machine, but is
/// below the two seconds of an election.
const MAX_GAP: Duration = Duration::from_millis(1_500);
/// The longest gap when the leader is isolated.
const MAX_GAP_WITH_ELECTION: Duration = Duration::from_millis(3_500);

/// Sends one by one, with retries, until `until`. Returns the longest gap between successes.
async fn longest_gap(producer: &Producer, until: Instant) -> Duration {
    let mut longest = Duration::ZERO;
    let mut last = Instant::now();
    while last < until {
        assert_eq!(producer.send_one().await, Outcome::Done);
        longest = longest.max(last.elapsed());
        last = Instant::now();
    }
    longest
}

/// Starts three replicas with a topic, and a producer that is connected to the leader.
async fn start_cluster(network: &Network) -> (Cluster, Producer, Status) {
    let cluster = Cluster::of(3).apart(network.clone()).alone().start().await;
    cluster.topic("orders", 2).await;
    cluster.replicas_agree().await;
    let (leader, status) = cluster.leader().await;
    let at = [leader.addresses.client];
    let producer = Producer::new(&at, "orders", &cluster.ledger);
    (cluster, producer, status)
}

/// Asserts that the leader and every node's term are unchanged.
async fn assert_same_leader(cluster: &Cluster, before: &Status) {
    let (leader, now) = cluster.leader().await;
    assert_eq!((leader.id, now.term), (before.node_id, before.term), "the leader changed");
    for node in &cluster.nodes {
        let status = node.status().await.expect("the node responds");
        assert_eq!(status.term, before.term, "a node started an election: {status}");
    }
}

#[test]
fn cut_link_to_one_follower_causes_no_election() {
    in_own_network("partitions::cut_link_to_one_follower_causes_no_election", async |network| {
        let (cluster, producer, before) = start_cluster(&network).await;
        let follower = cluster.followers().await[0].clone();
        network.cut(before.node_id, follower.id);
        let gap = longest_gap(&producer, Instant::now() + PARTITION).await;
        println!("longest time without a send, one link cut for {PARTITION:?}: {gap:?}");
        tests::assert_timing!(gap < MAX_GAP, "{gap:?}");
        assert_same_leader(&cluster, &before).await;
        let behind = follower.status().await.expect("a status");
        let leader = cluster.leader().await.1;
        assert!(behind.last < leader.last, "the follower was not cut off: {behind}; {leader}");

        network.mend();
        let gap = longest_gap(&producer, Instant::now() + PARTITION / 2).await;
        tests::assert_timing!(gap < MAX_GAP, "{gap:?} after healing");
        assert_same_leader(&cluster, &before).await;
        cluster.finish_with_everything_received("orders", &["billing"]).await;
    });
}

#[test]
fn cut_link_between_followers_has_no_effect() {
    in_own_network("partitions::cut_link_between_followers_has_no_effect", async |network| {
        let (cluster, producer, before) = start_cluster(&network).await;
        let followers = cluster.followers().await;
        network.cut(followers[0].id, followers[1].id);
        let gap = longest_gap(&producer, Instant::now() + PARTITION).await;
        tests::assert_timing!(gap < MAX_GAP, "{gap:?}");
        assert_same_leader(&cluster, &before).await;
        cluster.replicas_agree().await;
        network.mend();
        cluster.finish_with_everything_received("orders", &["billing"]).await;
    });
}

#[test]
fn isolated_leader_is_replaced_and_rejoins_as_follower() {
    in_own_network(
        "partitions::isolated_leader_is_replaced_and_rejoins_as_follower",
        async |network| {
            let (cluster, _, before) = start_cluster(&network).await;
            let followers = cluster.followers().await;
            let others: Vec<_> = followers.iter().map(|node| node.addresses.client).collect();
            let producer = Producer::new(&others, "orders", &cluster.ledger);
            assert_eq!(producer.send_one().await, Outcome::Done);
            for follower in &followers {
                network.cut(before.node_id, follower.id);
            }
            let gap = longest_gap(&producer, Instant::now() + PARTITION).await;
            println!("longest time without a send, leader cut off: {gap:?}");
            tests::assert_timing!(gap < MAX_GAP_WITH_ELECTION, "{gap:?}");
            let old = cluster.nodes.iter().find(|node| node.id == before.node_id);
            let old = old.expect("it is one of them");
            // The isolated leader must not acknowledge a send.
            let cut_off = Producer::new(&[old.addresses.client], "orders", &cluster.ledger);
            let (number, message) = cut_off.next_message();
            let refused = cut_off.attempt(number, &message).await;
            assert!(refused.is_err(), "a leader without followers acknowledged {number}");

            network.mend();
            eventually("the old leader follows the new one", ELECTION, async || {
                let status = old.status().await.map_err(|error| format!("{error:#}"))?;
                let follows = status.role == Role::Follower && status.term > before.term;
                if follows { Ok(()) } else { Err(status.to_string()) }
            })
            .await;
            assert_eq!(producer.send_one().await, Outcome::Done);
            tokio::time::timeout(CATCH_UP, cluster.replicas_agree()).await.expect("they agree");
            cluster.finish_with_everything_received("orders", &["billing"]).await;
        },
    );
}
