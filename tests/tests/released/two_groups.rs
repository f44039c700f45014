//! Has the release write the state that needs a cluster of its own: a failover of broker-a, a
//! rebuild of broker-b from its objects, a topic that moves between them, and changes that broker-b
//! misses.

use std::fs;
use std::path::Path;

use proto::clock::wall_now;
use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::process::run_to_end;
use tests::{Cluster, eventually};

use crate::check::copy_directory;
use crate::check::level_9::{assert_held, receive_all};
use crate::check::level_10::RETURNERS;
use crate::check::two_groups::{
    Activity, DIRECTORY, Expected, STANDBY_ID, await_routes, plan, tier_url,
};
use crate::level_9::{assert_has_records, record_send};
use crate::steps::{LATEST, admin, classic_commit, message, released, send, try_admin_at};

/// The prefixes in `docs/protocol/keys.md` of a resumed history, and of a topic's settings in other
/// broker groups.
const RECORDS: [u8; 2] = [0x2d, 0x4f];

pub(crate) async fn write(fixture: &Path) {
    let directory = fixture.join(DIRECTORY);
    fs::create_dir(&directory).expect("a directory");
    let mut cluster = plan(&directory).lay_out().await;
    cluster.nameservers[0].process().set_program(released(LATEST, "bin/namesrv"));
    cluster.nodes[0].process().set_program(released(LATEST, "bin/broker"));
    cluster.heal();

    commit_before_failover(&cluster).await;
    fail_over(&mut cluster).await;
    until_output(&cluster, "resumeRegion --yes", "broker-a").await;
    add_rebuilt_group(&mut cluster, &directory).await;
    let mut expected = move_topic(&cluster).await;
    miss_change(&cluster).await;

    expected.level_10 = Some(Activity::of(&cluster).await);
    expected.written_at_ms = wall_now().0;
    let json = serde_json::to_vec(&expected).expect("JSON");
    fs::write(directory.join("expected.json"), json).expect("expected.json");

    // broker-a has its changes in the state, and broker-b replays them from the log.
    admin(&cluster, "snapshotNow -b broker-a").await;
    for group in &cluster.groups {
        group.kill();
        copy_directory(group.nodes[0].directory(), &directory.join(&group.name));
    }
    assert_has_records(&cluster, &RECORDS);
    cluster.no_panics();
}

/// Repeats a command at the NameServer until it succeeds, and its output has this text.
async fn until_output(cluster: &Cluster, line: &str, text: &str) {
    eventually(line, CATCH_UP, async || {
        let output = try_admin_at(cluster, cluster.nameservers[0].address, line).await?.to_string();
        if output.contains(text) { Ok(()) } else { Err(output) }
    })
    .await;
}

/// Commits an offset that is below the forks of the failover and of its resumption.
async fn commit_before_failover(cluster: &Cluster) {
    cluster.topic("resumed", 1).await;
    for body in ["resumed-0", "resumed-1"] {
        send(cluster, message("resumed", MessageType::Normal, body)).await;
    }
    classic_commit(cluster, RETURNERS, "resumed", 1).await;
}

/// Replaces the only replica of broker-a with its standby.
async fn fail_over(cluster: &mut Cluster) {
    cluster.topic("promoted", 1).await;
    send(cluster, message("promoted", MessageType::Normal, "before-failover")).await;

    // The standby first starts as today's broker, which must not join.
    let voter = cluster.nodes[0].clone();
    voter.pause();
    let standby = cluster.newcomer_with(STANDBY_ID, &[("raft.standby", "true")]);
    standby.kill();
    if standby.directory().exists() {
        standby.wipe();
    }
    voter.restart();

    standby.process().set_program(released(LATEST, "bin/broker"));
    standby.start();
    until_output(cluster, "standbyStatus", "\"complete\":true").await;
    cluster.replicas_agree().await;

    voter.kill();
    cluster.forget(voter.id);
    until_output(cluster, "promoteStandby --yes", "broker-a").await;
    cluster.leader().await;
}

async fn add_rebuilt_group(cluster: &mut Cluster, directory: &Path) {
    let node = cluster.lay_out_group(1).nodes[0].clone();
    let broker = released(LATEST, "bin/broker");
    node.process().set_program(broker.clone());
    node.start();

    until_output(cluster, "updateTopic -t rebuilt -b broker-b -w 1 --localTime 1s", "rebuilt")
        .await;
    until_output(cluster, "sendMessage -t rebuilt -p before-rebuild", "rebuilt").await;
    until_output(cluster, "tierStatus -b broker-b", "\"offloaded_messages\":1").await;
    node.kill();
    node.wipe();

    let arguments = [
        "restore",
        "--from-tier",
        "--broker-name=broker-b",
        "--node-id=1",
        "--set=log.segment_size=9MiB",
        &format!("--from={}", tier_url(directory)),
        &format!("--data-dir={}", node.directory().display()),
        &format!("--raft-peers={}", cluster.groups[1].peers),
    ];
    let (status, output) = run_to_end(&broker, &arguments, cluster.scratch.path(), CATCH_UP).await;
    assert!(status.success(), "{output}");

    node.start();
    until_output(cluster, "printMsg -t rebuilt", "before-rebuild").await;
}

/// Moves an ordered, deduplicating topic to broker-b while its first message is in flight.
async fn move_topic(cluster: &Cluster) -> Expected {
    let create = "updateTopic -t moved -b broker-a -w 1 -o true --dedupKey keys --dedupWindow 24h";
    until_output(cluster, create, "moved").await;
    until_output(cluster, "updateSubGroup -g ledger -o true", "ledger").await;
    let before_move = record_send(cluster, message("moved", MessageType::Fifo, "m-0")).await;
    let held = receive_all(cluster, "ledger", "moved", &["m-0"]).await.remove(0);

    until_output(cluster, "reassignTopic -t moved -b broker-b --routeRefresh 0 --yes", "moved")
        .await;
    await_routes(cluster).await;
    send(cluster, message("moved", MessageType::Fifo, "m-1")).await;
    assert_held(cluster, "ledger", "moved").await;

    Expected {
        metadata: admin(cluster, "exportMetadata").await,
        written_at_ms: 0,
        before_move,
        held_handle: held.handle,
        level_10: None,
    }
}

/// Lifts a quota while broker-b is down.
async fn miss_change(cluster: &Cluster) {
    until_output(cluster, "updateQuota -g ledger --messages 1000", "ledger").await;
    cluster.groups[1].kill();

    let lift = "updateQuota -g ledger --messages 0";
    let lifted = try_admin_at(cluster, cluster.nameservers[0].address, lift).await;
    let output = lifted.expect_err("broker-b is down");
    assert!(output.contains("broker-b"), "{output}");
}
