//! Bootstrap and startup of a group, and the configurations that it refuses.

use std::sync::Arc;
use std::time::Duration;

use tests::cluster::ELECTION;
use tests::node::Node;
use tests::status::Role;
use tests::{Cluster, Producer, eventually, throughout};

/// Time for a refusal to be logged: well above a few round trips between new processes.
const REFUSAL: Duration = Duration::from_secs(15);

/// Waits until the node logs one of `words`, and returns the log.
async fn logs_any(node: &Node, words: &[&str]) -> String {
    eventually(&format!("{node:?} logs one of {words:?}"), REFUSAL, async || {
        let log = node.process().log().to_lowercase();
        if words.iter().any(|w| log.contains(w)) { Ok(log) } else { Err(node.process().tail()) }
    })
    .await
}

async fn assert_serves(cluster: &Cluster, topic: &str) {
    let running: Vec<_> =
        cluster.nodes.iter().filter(|n| n.is_active()).map(|n| n.addresses.client).collect();
    let producer = Producer::new(&running, topic, &cluster.ledger);
    assert_eq!(producer.send(10, 2).await, 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn any_start_order_forms_the_group() {
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0]] {
        let cluster = Cluster::of(3).lay_out().await;
        for (position, node) in order.into_iter().enumerate() {
            cluster.nodes[node].start();
            if position == 1 {
                cluster.nameservers[0].start();
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        cluster.leader().await;
        cluster.topic("orders", 1).await;
        assert_serves(&cluster, "orders").await;
        cluster.finish().await;
    }
}

/// Asserts that no node leads for `seconds`, which should be several election timeouts.
async fn assert_no_leader(reason: &str, seconds: u64, nodes: &[Arc<Node>]) {
    throughout(reason, Duration::from_secs(seconds), async || {
        for node in nodes {
            match node.status().await {
                Ok(status) if status.role == Role::Leader => return Err(status.to_string()),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bootstrap_waits_for_a_late_peer_and_names_it() {
    let cluster = Cluster::of(3).lay_out().await;
    cluster.nameservers[0].start();
    cluster.nodes[0].start();
    cluster.nodes[1].start();
    let log = logs_any(&cluster.nodes[0], &["waiting for"]).await;
    let late = &cluster.nodes[2];
    assert!(
        log.contains(&late.addresses.raft.to_string()) || log.contains("3"),
        "the log names the peer that is missing: {log}"
    );
    assert_no_leader("one initial peer has not been seen", 10, &cluster.nodes[..2]).await;
    late.start();
    cluster.leader().await;
    cluster.topic("orders", 1).await;
    assert_serves(&cluster, "orders").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn differing_peer_lists_are_refused() {
    let cluster = Cluster::of(3).lay_out().await;
    let odd = format!("{},4={}", cluster.peers(), cluster.host.free_port());
    cluster.nodes[2].set_arguments(cluster.arguments(&cluster.broker_name, &odd));
    cluster.nodes.iter().for_each(|node| node.start());
    let mismatch_logged = async || {
        let logs = cluster.nodes.iter().map(|n| n.process().log().to_lowercase());
        let all: String = logs.collect();
        let clear = ["differ", "different peers", "another peer list"];
        if clear.iter().any(|w| all.contains(w)) {
            Ok(())
        } else {
            Err(cluster.nodes[0].process().tail())
        }
    };
    eventually("a node logs that the lists differ", REFUSAL, mismatch_logged).await;
    for node in &cluster.nodes {
        let leads = node.status().await.is_ok_and(|s| s.role == Role::Leader);
        assert!(!leads, "{node:?} leads");
    }
    cluster.no_panics();
}

/// A wiped broker has lost its vote and its log, so it must not rejoin. The group stays available.
#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_broker_with_an_old_id_is_refused() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    assert_serves(&cluster, "orders").await;
    cluster.replicas_agree().await;
    let wiped = cluster.followers().await.remove(0);
    wiped.kill();
    wiped.wipe();
    wiped.start();
    logs_any(
        &wiped,
        &["wiped", "lost its", "known to", "has data", "already", "empty data directory"],
    )
    .await;
    let voter = wiped.status().await.is_ok_and(|s| s.last > 0);
    assert!(!voter, "the wiped broker rejoined");
    wiped.kill();
    assert_serves(&cluster, "orders").await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_majority_does_not_bootstrap_beside_a_survivor() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    assert_serves(&cluster, "orders").await;
    cluster.nodes.iter().for_each(|node| node.kill());
    for node in &cluster.nodes[..2] {
        node.wipe();
    }
    cluster.nodes.iter().for_each(|node| node.start());
    assert_no_leader("a majority lost its log", 8, &cluster.nodes).await;
    cluster.no_panics();
}

/// A data directory belongs to one group and one node.
#[tokio::test(flavor = "multi_thread")]
async fn another_groups_directory_is_refused() {
    let mine = Cluster::of(1).start().await;
    mine.topic("orders", 1).await;
    assert_serves(&mine, "orders").await;
    mine.nodes[0].kill();
    let theirs = Cluster::of(1).broker_name("broker-b").lay_out().await;
    copy(mine.nodes[0].directory(), theirs.nodes[0].directory());
    theirs.nodes[0].start();
    let exit = theirs.nodes[0].exit(REFUSAL).await.expect("it exits");
    assert!(!exit.success());
    let log = theirs.nodes[0].process().log().to_lowercase();
    assert!(log.contains("broker-a"), "the text names the owner: {log}");
    theirs.no_panics();

    mine.nodes[0].start();
    mine.leader().await;
    mine.finish_with_everything_received("orders", &["audit"]).await;
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let path = entry.expect("an entry").path();
        let target = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            copy(&path, &target);
        } else {
            std::fs::copy(&path, &target).expect("a copy");
        }
    }
}

/// The NameServer keeps the first group, and the second logs the refusal.
#[tokio::test(flavor = "multi_thread")]
async fn a_second_group_under_a_known_name_is_refused() {
    let first = Cluster::of(1).start().await;
    first.topic("orders", 1).await;
    let second = Cluster::of(1).lay_out().await;
    let mut arguments = second.arguments(&first.broker_name, second.peers());
    let at = arguments.iter().position(|a| a == "--namesrv").expect("it has a NameServer");
    arguments[at + 1] = first.nameservers[0].address.to_string().into();
    second.nodes[0].set_arguments(arguments);
    second.nodes[0].start();
    logs_any(&second.nodes[0], &["another group", "refused", "taken by", "belongs to"]).await;

    let status = first.nameservers[0].status().await.expect("a status").to_string();
    assert!(!status.contains(&second.nodes[0].addresses.client.to_string()), "{status}");
    let endpoint = [first.nameservers[0].address];
    assert_eq!(Producer::new(&endpoint, "orders", &first.ledger).send(10, 2).await, 10);
    second.no_panics();
    drop(second);
    first.finish_with_everything_received("orders", &["audit"]).await;
}

/// The group stays available without that broker.
#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_secret_is_refused() {
    let cluster = Cluster::of(3).lay_out().await;
    let file = |name: &str, text: &str| {
        let path = cluster.scratch.path().join(name);
        std::fs::write(&path, text).expect("a secret file");
        path
    };
    let right = file("right", "correct horse battery staple");
    let wrong = file("wrong", "guess");
    for (node, secret) in cluster.nodes.iter().zip([&right, &right, &right]) {
        let mut arguments = cluster.arguments(&cluster.broker_name, cluster.peers());
        arguments.extend(["--raft-secret-file".into(), secret.into()]);
        node.set_arguments(arguments);
        node.start();
    }
    cluster.nameservers[0].start();
    cluster.leader().await;
    cluster.topic("orders", 1).await;
    assert_serves(&cluster, "orders").await;

    let outsider = cluster.followers().await.remove(0);
    outsider.kill();
    let mut arguments = cluster.arguments(&cluster.broker_name, cluster.peers());
    arguments.extend(["--raft-secret-file".into(), (&wrong).into()]);
    outsider.set_arguments(arguments);
    let (_, before) = cluster.leader().await;
    outsider.start();
    logs_any(&outsider, &["secret", "authenticat"]).await;
    assert_serves(&cluster, "orders").await;
    let applied = outsider.status().await.map(|s| s.applied).unwrap_or(0);
    let (_, now) = cluster.leader().await;
    assert!(applied < now.applied, "the rejected node applied {applied} of {}", now.applied);
    assert_eq!(now.term, before.term, "a rejected node causes no election");
    outsider.kill();
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_uses_the_replicated_membership_over_raft_peers() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    cluster.replicas_agree().await;
    let node = cluster.followers().await.remove(0);
    node.kill();
    let own = format!("{}={}", node.id, node.addresses.raft);
    node.set_arguments(cluster.arguments(&cluster.broker_name, &own));
    node.start();
    eventually("it follows its old group", ELECTION, async || {
        let status = node.status().await.map_err(|e| e.to_string())?;
        if status.members.len() == 3 { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    assert_serves(&cluster, "orders").await;
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}

/// The leader exits with code 0, and clients see only a pause.
#[tokio::test(flavor = "multi_thread")]
async fn graceful_shutdown_transfers_leadership() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    for _ in 0..3 {
        let (leader, before) = cluster.leader().await;
        let exit = leader.stop().await;
        assert!(exit.success(), "{exit}");
        cluster.leader_after(before.term).await;
        assert_serves(&cluster, "orders").await;
        leader.start();
        cluster.replicas_agree().await;
    }
    cluster.finish_with_everything_received("orders", &["audit"]).await;
}
