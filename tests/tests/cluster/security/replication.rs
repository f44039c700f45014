//! Users are replicated state, and their secret keys stay secret.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use futures::future::join_all;
use tests::cluster::{CATCH_UP, ELECTION};
use tests::process::run_to_end;
use tests::security::{Secured, secret_key};
use tests::{Cluster, Failure, binaries, eventually};

use super::{client, never_sent, send, until_sent};

fn assert_private(path: &Path) {
    let mode = std::fs::metadata(path).expect("it exists").permissions().mode();
    assert_eq!(mode & 0o077, 0, "{}", path.display());
}

#[tokio::test(flavor = "multi_thread")]
async fn users_and_revocations_survive_failover_restart_and_restore() {
    let secured = Secured::start(Cluster::of(3), &[]).await;
    let cluster = &secured.cluster;
    secured.admin("updateTopic -t orders -w 1").await;
    let kept = secured.user("kept", &["Topic:orders"]).await;
    let gone = secured.user("gone", &["Topic:orders"]).await;
    until_sent(&client(cluster.nameservers[0].address, &gone), "orders").await;
    secured.admin("deleteUser -u gone").await;
    let assert_access = async || {
        for address in cluster.access_points() {
            never_sent(&client(address, &gone), "orders").await;
            until_sent(&client(address, &kept), "orders").await;
        }
    };

    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    assert_access().await;

    // A NameServer without users refuses everyone, with a retryable error.
    cluster.groups[0].kill();
    cluster.nameservers[0].restart();
    eventually("the NameServer refuses", ELECTION, async || {
        match send(&client(cluster.nameservers[0].address, &kept), "orders").await {
            Err(Failure::NotDone { message, .. }) if message.contains("knows no users") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    cluster.groups[0].start();
    assert_access().await;

    let scratch = cluster.scratch.path();
    let backup = cluster.scratch.path().join("backup");
    secured.admin(&format!("backup -b broker-a --to {}", backup.display())).await;
    assert_private(&backup);
    let broker = async |line: String| {
        let arguments: Vec<&str> = line.split(' ').collect();
        let (status, output) =
            run_to_end(&binaries::program("broker"), &arguments, scratch, CATCH_UP).await;
        assert!(status.success(), "{line}: {output}");
        output
    };
    cluster.groups[0].kill();
    cluster.nameservers[0].restart();
    for node in &cluster.nodes {
        assert_private(node.directory());
        node.wipe();
        let from = backup.display();
        let dir = node.directory().display();
        let id = node.id;
        let peers = cluster.peers();
        broker(format!("restore --from {from} --data-dir {dir} --broker-name broker-a --node-id {id} --raft-peers {peers}")).await;
        assert_private(node.directory());
    }
    cluster.groups[0].start();
    // A restored group waits 30 s before it elects a leader.
    eventually("the new group serves", CATCH_UP, async || {
        cluster.nodes[0].is_ready().await.then_some(()).ok_or_else(String::new)
    })
    .await;
    assert_access().await;

    let mut outputs = Vec::new();
    let export =
        format!("exportMetadata -c DefaultCluster -f {}", scratch.join("export").display());
    for command in [
        "listUser --json",
        "listAcl --json",
        "getUser -u kept",
        "getBrokerConfig -b broker-a",
        &export,
    ] {
        outputs.push(secured.admin(command).await);
    }
    outputs.push(std::fs::read_to_string(scratch.join("export")).expect("the export"));
    outputs.extend(cluster.nodes.iter().map(|node| node.process().log()));
    outputs.push(cluster.nameservers[0].process().log());
    let outputs = outputs.concat();
    assert!(outputs.contains("ChangeUser") && outputs.contains("kept"));
    let file = |name| std::fs::read_to_string(secured.file(name)).expect("a file");
    for secret in [secret_key("kept"), file("cluster.secret"), file("admin.yml")] {
        let secret = secret.split_whitespace().last().expect("a secret");
        assert!(!outputs.contains(secret), "{secret} is exposed");
    }
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_reach_a_group_that_is_added_or_was_down() {
    let mut secured = Secured::start(Cluster::of(1), &[]).await;
    let app = secured.user("app", &["Topic:orders"]).await;
    secured.cluster.lay_out_group(1);
    let cluster = &secured.cluster;
    let first = &cluster.groups[0];
    let second = &cluster.groups[1];
    secured.start_group(second, &secured.settings("enforce", &["auth.initial_user_file="])).await;
    let until_stored = async |count: usize| {
        let node = &second.nodes[0];
        eventually("the second group stores the user", ELECTION, async || {
            let log = node.process().log();
            let stored =
                log.lines().filter(|line| line.contains("user stored") && line.contains("app"));
            (stored.count() >= count).then_some(()).ok_or(log.clone())
        })
        .await;
    };
    until_stored(1).await;
    secured.admin("updateTopic -c DefaultCluster -t orders -w 1").await;

    // Concurrent changes through different nodes do not overwrite each other.
    let endpoint = cluster.access_points();
    let grants = (0..9)
        .map(|n| (endpoint[n % 3], format!("createAcl -s User:app -r Topic:t{n} -a Pub -d Allow")));
    for (code, output) in
        join_all(grants.map(async |(at, grant)| secured.try_admin(at, &grant).await)).await
    {
        assert_eq!(code, 0, "{output}");
    }
    let policies = secured.admin("getAcl -s User:app").await;
    assert!((0..9).all(|n| policies.contains(&format!("Topic:t{n}"))), "{policies}");

    let rpc = client(second.nodes[0].addresses.client, &app);
    until_sent(&rpc, "orders").await;
    let stored = second.nodes[0].process().log().matches("user stored").count();
    second.kill();
    let (code, output) = secured.try_admin(endpoint[0], "updateUser -u app -s disable").await;
    assert!(code == 4 && output.contains("broker-b"), "{code}: {output}");
    second.start();
    // One of the lines is the first user's.
    until_stored(stored).await;
    second.nodes[0].stop().await;
    first.kill();
    cluster.nameservers[0].kill();
    second.start();
    never_sent(&rpc, "orders").await;
    secured.cluster.finish().await;
}
