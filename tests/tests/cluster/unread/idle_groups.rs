//! `limits.idle_group_pattern` deletes the consumer groups that applications leave behind.

use std::time::Duration;

use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually, throughout};

use super::steps::{configure, is_held, until_held};
use super::traffic::Traffic;
use crate::continuous_backup::set;
use crate::delivery::admin;
use crate::remoting::push_heartbeat;

/// Longer than the interval at which the leader looks for idle consumer groups.
const ROUND: Duration = Duration::from_secs(6);

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_deletes_the_consumer_groups_of_the_pattern_that_have_no_member() {
    let cluster = Cluster::of(3)
        .set("log.retention_time", "1ms")
        .set("log.retention_grace", "0s")
        .set("limits.idle_group_time", "1s")
        .lay_out()
        .await;
    let mistaken = &cluster.nodes[0];
    set(mistaken, "limits.idle_group_pattern=* raft.preferred_leader=true");
    cluster.heal();
    eventually("the node with the pattern leads", CATCH_UP, async || {
        let (leader, status) = cluster.leader().await;
        if leader.id == mistaken.id { Ok(()) } else { Err(status.to_string()) }
    })
    .await;

    let orders = Traffic::new(&cluster, "orders", 64).await;
    let join = async |group: &str| {
        let mut connection = orders.connect().await;
        connection.ok(push_heartbeat(group, group, "CLUSTERING")).await;
        connection
    };
    let all = [("billing", 10), ("cache-1", 10), ("cache-2", 10)];
    for (group, _) in all {
        orders.register(group).await;
    }
    orders.send(10).await;
    until_held(&cluster, "orders", &all).await;

    // A deletion would take three rounds: one sees the member, one misses it, and one acts.
    drop(join("cache-1").await);
    let all_stay = async || is_held(&cluster, "orders", &all).await;
    throughout("one voter's pattern deletes nothing", 3 * ROUND, all_stay).await;

    let leaving = [join("billing").await, join("cache-1").await];
    let staying = join("cache-2").await;
    configure(&cluster, "limits.idle_group_pattern", "cache-*").await;
    throughout("consumer groups with members stay", ROUND, all_stay).await;

    drop(leaving);
    until_held(&cluster, "orders", &[("billing", 10), ("cache-2", 10)]).await;
    mistaken.says(0, "consumer group deleted").await;
    let listed = admin(&cluster, "consumerProgress").await.to_string();
    assert!(!listed.contains("cache-1"), "{listed}");

    drop(staying);
    orders.consume("billing").await;
    cluster.finish().await;
}
