//! Health reports of a group that loses nodes.

use std::time::{Duration, Instant};

use tests::cluster::CATCH_UP;
use tests::{Cluster, assert_timing, eventually, http};

use super::prometheus::{assert_fire, scrape};
use super::{admin, assert_contains, run};

async fn shows_roles(cluster: &Cluster, expected: [&str; 3]) {
    eventually("clusterList shows the roles", CATCH_UP, async || {
        let list = admin(cluster, "clusterList").await;
        let mut roles = [0, 1, 2]
            .map(|node| list["brokers"][0]["members"][node]["role"].as_str().unwrap_or_default());
        roles.sort_unstable();
        if roles == expected { Ok(()) } else { Err(format!("{roles:?}")) }
    })
    .await;
}

async fn loses_its_quorum(leader_survives: bool) {
    let cluster = Cluster::of(3).start().await;
    shows_roles(&cluster, ["follower", "follower", "leader"]).await;
    let healthy = scrape(&cluster).await;
    let leader = cluster.leader().await.0;
    let followers = cluster.followers().await;
    followers[0].kill();
    leader.says(0, "peer is down").await;
    assert!(leader.is_ready().await && followers[1].is_ready().await);
    let (_, status) = run(&cluster, &format!("raftStatus -b {}", cluster.broker_name)).await;
    let down = format!("node {} is not connected", followers[0].id);
    assert_contains(&status, &[&down, "the group stops at the next failure"]);

    let (survivor, victim) =
        if leader_survives { (&leader, &followers[1]) } else { (&followers[1], &leader) };
    victim.kill();
    let killed = Instant::now();
    survivor.says(0, "no contact with a quorum").await;
    shows_roles(&cluster, ["down", "down", "follower"]).await;
    assert_timing!(killed.elapsed() < Duration::from_secs(20), "{:?}", killed.elapsed());
    let ready = http::get_async(survivor.addresses.metrics, "/ready").await.expect_err("not ready");
    assert_contains(&ready.to_string(), &["503", "quorum", &format!("node {} is down", victim.id)]);
    let (code, status) = run(&cluster, &format!("raftStatus -b {}", cluster.broker_name)).await;
    assert_contains(&status, &["last entry", " up ", "2 of its 3 voters"]);
    assert_eq!(code, 3);
    assert_fire(&healthy, &scrape(&cluster).await, &[], 120, &["NoLeader", "NodeMissing"]);

    victim.start();
    shows_roles(&cluster, ["down", "follower", "leader"]).await;
    survivor.says(0, "in contact with a quorum again").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_followers_reports_no_quorum() {
    loses_its_quorum(true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_follower_reports_no_quorum() {
    loses_its_quorum(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_name_that_does_not_resolve_is_logged() {
    // The resolver rejects an empty label without asking a DNS server.
    const PEER: &str = "no..such:40911";
    let cluster = Cluster::of(1).lay_out().await;
    let node = &cluster.nodes[0];
    let secret = cluster.scratch.path().join("secret");
    std::fs::write(&secret, "a secret of more than 16 bytes").expect("write");
    let peers = format!("{},2={PEER}", cluster.peers());
    let mut arguments = cluster.arguments(&cluster.broker_name, &peers);
    arguments.extend(["--set".into(), format!("raft_secret_file={}", secret.display()).into()]);
    node.set_arguments(arguments);
    node.start();
    node.says(0, "cannot resolve or reach a peer").await;
    let log = node.process().log();
    let line = log.lines().find(|line| line.contains("cannot resolve")).expect("it was logged");
    assert_contains(line, &["WARN", PEER]);
    node.kill();
    cluster.finish().await;
}
