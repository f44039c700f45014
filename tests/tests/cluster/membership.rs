//! Replicas are added and removed under the load of official clients: no acknowledged message is
//! lost, and in the end all replicas are equal.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use tests::cluster::{CATCH_UP, DRAIN, ELECTION};
use tests::mqadmin::{self, SOON};
use tests::node::Node;
use tests::official_load::Load;
use tests::{Cluster, eventually};

use crate::calls::wait_until_pending;
use crate::delivery::admin;

const TOPIC: &str = "orders";
const TIMEOUT: Duration = Duration::from_secs(90);
/// Time for a removed node to notice its removal and exit cleanly.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Enough messages to purge the oldest segments, and their body size.
const FILLER: usize = 800;
const FILLER_BODY: usize = 64 << 10;

async fn voters(cluster: &Cluster) -> Vec<u64> {
    let status = admin(cluster, "raftStatus -b broker-a").await;
    let members = status["members"].as_array().expect("members");
    let voters = members.iter().filter(|member| member["role"] != "learner");
    voters.map(|member| member["node_id"].as_u64().expect("an id")).collect()
}

async fn add(cluster: &mut Cluster, id: u64) -> Arc<Node> {
    let node = cluster.newcomer(id);
    wait_until_pending(cluster, id).await;
    admin(cluster, &format!("addLearner -b broker-a -i {id} --watch --timeout 60")).await;
    node
}

async fn grow(cluster: &mut Cluster, id: u64) {
    add(cluster, id).await;
    admin(cluster, &format!("promote -b broker-a -i {id} --watch --timeout 60")).await;
}

async fn remove(cluster: &mut Cluster, id: u64) {
    let removed = admin(cluster, &format!("removePeer -b broker-a -i {id} --yes")).await;
    assert_eq!(removed["done"], "removed");
    exits_as_removed(cluster, id).await;
}

/// Asserts that a removed node exits and logs the reason.
async fn exits_as_removed(cluster: &mut Cluster, id: u64) {
    let group = &cluster.groups[0];
    let node = group.nodes.iter().find(|node| node.id == id).expect("it was a member").clone();
    let status = node.exit(EXIT_TIMEOUT).await.expect("a removed node exits");
    assert!(!status.success());
    let log = node.process().log();
    assert!(log.contains("was permanently removed from the group"), "{log}");
    cluster.forget(id);
}

/// From one replica to five, and back to three.
#[tokio::test(flavor = "multi_thread")]
async fn a_group_grows_and_shrinks_under_load() {
    let mut cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 4).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    for id in 2..=5 {
        grow(&mut cluster, id).await;
        load.goes_on(10).await;
    }
    assert_eq!(voters(&cluster).await, [1, 2, 3, 4, 5]);
    // The first node, which may be the leader, and a follower.
    for id in [1, 4] {
        remove(&mut cluster, id).await;
        load.goes_on(10).await;
    }
    assert_eq!(voters(&cluster).await, [2, 3, 5]);
    load.ends_without_the_leader(cluster).await;
}

/// A replica loses its state and most of its log after all its configured peers have been replaced.
#[tokio::test(flavor = "multi_thread")]
async fn corrupt_replica_finds_current_members_after_its_peers_were_replaced() {
    let mut cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 4).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    for (old, new) in [(2, 4), (3, 5)] {
        cluster.newcomer(new);
        wait_until_pending(&cluster, new).await;
        let replace = format!("replacePeer -b broker-a -i {old} --with {new} --yes --timeout 60");
        admin(&cluster, &replace).await;
        // At once, while the NameServer may still list the removed node.
        assert_eq!(admin(&cluster, "verifyReplicas").await["equal"], true);
        exits_as_removed(&mut cluster, old).await;
        load.goes_on(10).await;
    }
    let first = cluster.groups[0].nodes.iter().find(|node| node.id == 1).expect("it stays").clone();
    assert!(first.stop().await.success());
    fs::remove_dir_all(first.directory().join("state")).expect("a state");
    let log = first.directory().join("raft/log/00000000000000000000.seg");
    let file = fs::OpenOptions::new().write(true).open(log).expect("a segment");
    file.set_len(5000).expect("it is truncated");
    first.start();
    load.goes_on(10).await;
    cluster.replicas_agree().await;
    load.ends_without_the_leader(cluster).await;
}

/// One command replaces the lost node, and the wiped node cannot rejoin under its old id.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_is_lost_is_replaced_under_load() {
    let mut cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 4).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    let (lost, status) = cluster.leader().await;
    lost.kill();
    lost.wipe();
    cluster.leader_after(status.term).await;
    load.goes_on(10).await;

    // Under its old id it could vote twice in one term.
    lost.start();
    assert!(!lost.exit(EXIT_TIMEOUT).await.expect("it finishes").success());
    let log = lost.process().log();
    assert!(log.contains("must come back under a new id"), "{log}");

    let id = lost.id;
    cluster.newcomer(4);
    wait_until_pending(&cluster, 4).await;
    let replace = format!("replacePeer -b broker-a -i {id} --with 4 --yes --timeout");
    // With a second node down there is no quorum. The command fails, and neither the attempt nor
    // the outage blocks a later one.
    let followers = cluster.followers().await;
    let other = followers.iter().find(|node| node.id != 4).expect("the third voter");
    other.kill();
    let endpoint = cluster.nameservers[0].address.to_string();
    let attempt =
        mqadmin::run(&cluster, &endpoint, &format!("{replace} 5"), mqadmin::TIMEOUT).await;
    assert_ne!(attempt.0, 0, "{}", attempt.1);
    other.start();
    cluster.leader().await;
    load.goes_on(10).await;
    let replace = format!("{replace} 60");
    eventually("it is replaced", TIMEOUT, async || {
        let (code, output) = mqadmin::run(&cluster, &endpoint, &replace, mqadmin::TIMEOUT).await;
        if code == 0 && output.contains("tolerates one failure") { Ok(()) } else { Err(output) }
    })
    .await;
    assert!(!voters(&cluster).await.contains(&id));
    cluster.forget(id);
    load.goes_on(10).await;

    // The new node is a voter, so the group tolerates another failure.
    load.ends_without_the_leader(cluster).await;
}

/// Kills the leader or the new node during a replacement, which is retried until it succeeds.
#[tokio::test(flavor = "multi_thread")]
async fn kills_during_a_membership_change_lose_nothing() {
    let mut cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 4).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    let endpoint = cluster.nameservers[0].address.to_string();
    for (round, id) in (4..=6).enumerate() {
        let newcomer = cluster.newcomer(id);
        wait_until_pending(&cluster, id).await;
        let removed_id = voters(&cluster).await[0];
        let replace =
            format!("replacePeer -b broker-a -i {removed_id} --with {id} --yes --timeout 60");
        let (leader, status) = cluster.leader().await;
        let victim = if round == 1 { Arc::clone(&newcomer) } else { Arc::clone(&leader) };
        let replacing = mqadmin::run(&cluster, &endpoint, &replace, mqadmin::TIMEOUT);
        let killing = async {
            tokio::time::sleep(Duration::from_millis(150 + 100 * round as u64)).await;
            victim.kill();
            if victim.id == leader.id {
                cluster.leader_after(status.term).await;
            }
            victim.start();
        };
        let ((code, output), ()) = tokio::join!(replacing, killing);
        eprintln!("round {round}: {code}: {output}");
        eventually("the change is made", TIMEOUT, async || {
            let (code, output) =
                mqadmin::run(&cluster, &endpoint, &replace, mqadmin::TIMEOUT).await;
            if code == 0 { Ok(()) } else { Err(output) }
        })
        .await;
        let now = voters(&cluster).await;
        assert!(now.contains(&id) && !now.contains(&removed_id) && now.len() == 3, "{now:?}");
        exits_as_removed(&mut cluster, removed_id).await;
        load.goes_on(10).await;
    }
    load.ends(cluster).await;
}

/// The entries that a restarted replica and a new one need are purged everywhere. Both must catch
/// up by snapshot and count towards the quorum.
#[tokio::test(flavor = "multi_thread")]
async fn restarted_and_new_replicas_catch_up_after_a_purge() {
    let mut cluster = Cluster::of(3)
        .set("log.segment_size", "9MiB")
        .set("log.retention_bytes", "27MiB")
        .set("log.expire_unread", "true")
        .start()
        .await;
    cluster.topic("noise", 1).await;
    let producer = cluster.producer("noise").with_bodies_of(FILLER_BODY);
    producer.send(20, 8).await;
    let follower = cluster.followers().await.remove(0);
    let stopped_at = follower.status().await.expect("it runs").last;
    follower.kill();
    assert_eq!(producer.send(FILLER, 8).await, FILLER);
    eventually("the entries that it needs are purged", CATCH_UP, async || {
        let (_, leader) = cluster.leader().await;
        if leader.purged > stopped_at { Ok(()) } else { Err(leader.to_string()) }
    })
    .await;
    follower.start();
    eventually("the follower catches up", CATCH_UP, async || {
        let (_, leader) = cluster.leader().await;
        let status = follower.status().await.map_err(|error| format!("{error:#}"))?;
        if status.applied >= leader.committed { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
    cluster.topic(TOPIC, 2).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    grow(&mut cluster, 4).await;
    let removed_id = voters(&cluster).await[0];
    remove(&mut cluster, removed_id).await;
    load.goes_on(10).await;
    load.ends(cluster).await;
}

/// Restarts each node while it leads, drained or not, under the load of official clients.
#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_fails_no_send() {
    let cluster = Cluster::of(3).alone().start().await;
    cluster.topic(TOPIC, 4).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    for (node, drained) in cluster.nodes.iter().zip([true, false, false]) {
        eventually("it leads", ELECTION, async || {
            let (leader, _) = cluster.leader().await;
            if leader.id == node.id {
                return Ok(());
            }
            let endpoint = cluster.nameservers[0].address.to_string();
            let transfer = format!("transferLeader -b broker-a -i {}", node.id);
            Err(mqadmin::run(&cluster, &endpoint, &transfer, SOON).await.1)
        })
        .await;
        load.goes_on(10).await;
        if drained {
            admin(&cluster, &format!("drain -b broker-a -i {}", node.id)).await;
            let (leader, _) = cluster.leader().await;
            assert_ne!(leader.id, node.id, "a drained node does not lead");
        }
        assert!(node.stop().await.success());
        load.goes_on(10).await;
        node.start();
        eventually("it has caught up", CATCH_UP, async || {
            let (_, leader) = cluster.leader().await;
            let status = node.status().await.map_err(|error| format!("{error:#}"))?;
            if status.applied >= leader.committed { Ok(()) } else { Err(status.to_string()) }
        })
        .await;
        load.goes_on(10).await;
    }
    let failed = load.failed();
    assert!(failed.is_empty(), "{failed:#?}");
    load.ends(cluster).await;
}

/// Each replica in turn, including the leader, restarts at a new address. It stays a voter, and its
/// peers reach it after `updatePeer`. In the end no bootstrap address is in use.
#[tokio::test(flavor = "multi_thread")]
async fn replicas_move_to_other_addresses_under_load() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 4).await;
    let mut load = Load::on(&cluster, TOPIC).await;
    let endpoint = cluster.nameservers[0].address.to_string();
    let mut moved = Vec::new();
    for node in &cluster.nodes {
        let address = cluster.host.free_port().to_string();
        let mut arguments = cluster.arguments("broker-a", cluster.peers());
        arguments.extend(["--raft-listen".into(), address.clone().into()]);
        assert!(node.stop().await.success());
        load.goes_on(10).await;
        node.set_arguments(arguments);
        node.start();
        let update = format!("updatePeer -b broker-a -i {} -r {address}", node.id);
        eventually("the group accepts the new address", ELECTION, async || {
            let (code, output) = mqadmin::run(&cluster, &endpoint, &update, SOON).await;
            if code == 0 { Ok(()) } else { Err(output) }
        })
        .await;
        eventually("it has caught up", CATCH_UP, async || {
            let (_, leader) = cluster.leader().await;
            let status = node.status().await.map_err(|error| format!("{error:#}"))?;
            if status.applied >= leader.committed { Ok(()) } else { Err(status.to_string()) }
        })
        .await;
        load.goes_on(10).await;
        moved.push(address);
    }
    let status = admin(&cluster, "raftStatus -b broker-a").await;
    let members = status["members"].as_array().expect("members").iter();
    let addresses: Vec<_> = members.map(|member| member["raft_address"].clone()).collect();
    assert_eq!(addresses, moved, "{status}");
    load.ends_without_the_leader(cluster).await;
}

/// Each refusal gives its reason, and the membership stays unchanged.
#[tokio::test(flavor = "multi_thread")]
async fn unsafe_membership_changes_are_refused() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    cluster.producer(TOPIC).send(20, 4).await;
    let endpoint = cluster.nameservers[0].address.to_string();
    let followers = cluster.followers().await;
    followers[0].kill();
    let alive = followers[1].id;
    let dead = followers[0].id;
    let refused = [
        (format!("removePeer -b broker-a -i {alive} --yes"), "2 of its 2 voters"),
        ("promote -b broker-a -i 9".to_owned(), "not a member"),
        ("addLearner -b broker-a -i 9".to_owned(), "--join"),
        (format!("addLearner -b broker-a -i {alive} -r 127.0.0.1:1"), "member already"),
        (format!("transferLeader -b broker-a -i {dead}"), "not connected"),
        (format!("removePeer -b broker-a -i {dead}"), "--yes"),
    ];
    for (command, named) in refused {
        let (code, output) = mqadmin::run(&cluster, &endpoint, &command, SOON).await;
        assert!(code != 0 && output.contains(named), "{command}: {code}: {output}");
    }
    assert_eq!(voters(&cluster).await.len(), 3);
    let (code, table) = mqadmin::run(&cluster, &endpoint, "raftStatus -b broker-a", SOON).await;
    assert!(code == 0 && table.contains("not connected"), "{table}");
    followers[0].start();
    cluster.finish_with_everything_received(TOPIC, &["audit"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_are_balanced_over_the_nodes() {
    let cluster = Cluster::of(3).groups(3).start().await;
    let endpoint = cluster.nameservers[0].address.to_string();
    for group in ["broker-a", "broker-b", "broker-c"] {
        eventually("the first node leads every group", ELECTION, async || {
            let transfer = format!("transferLeader -b {group} -i 1");
            let (code, output) = mqadmin::run(&cluster, &endpoint, &transfer, SOON).await;
            if code == 0 { Ok(()) } else { Err(output) }
        })
        .await;
    }
    eventually("each node leads one", DRAIN, async || {
        let (_, moved) = mqadmin::run(&cluster, &endpoint, "balanceLeaders", SOON).await;
        let mut leads = Vec::new();
        for group in &cluster.groups {
            leads.push(group.leader().await.0.id);
        }
        leads.sort_unstable();
        if leads == [1, 2, 3] { Ok(()) } else { Err(format!("{leads:?}: {moved}")) }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn joining_requires_the_groups_secret() {
    let secrets = tempfile::tempdir().expect("a directory");
    let secret = |name: &str, text: &str| {
        let path = secrets.path().join(name);
        fs::write(&path, text).expect("a file");
        path.display().to_string()
    };
    let ours = secret("ours", "what the replicas of this group share\n");
    let theirs = secret("theirs", "what some other replicas share\n");
    let mut cluster = Cluster::of(3).set("raft_secret_file", &ours).start().await;
    cluster.topic(TOPIC, 2).await;
    let producer = cluster.producer(TOPIC);
    assert_eq!(producer.send(50, 4).await, 50);

    let outsider = cluster.newcomer_with(4, &[("raft_secret_file", &theirs)]);
    eventually("the rejected node logs the reason", ELECTION, async || {
        let log = outsider.process().log();
        if log.contains("secret") { Ok(()) } else { Err(outsider.process().tail()) }
    })
    .await;
    let status = admin(&cluster, "raftStatus -b broker-a").await;
    assert_eq!(status["waiting"], serde_json::json!([]), "{status}");
    outsider.kill();
    cluster.forget(4);

    grow(&mut cluster, 5).await;
    assert_eq!(voters(&cluster).await, [1, 2, 3, 5]);
    cluster.finish_with_everything_received(TOPIC, &["audit"]).await;
}
