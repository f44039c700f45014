//! The SDK's features against a group of three brokers: once without faults, and once with the
//! leader killed half way through each feature.
//!
//! `sdk.rs` has the longer tests: load, order, transactions and shared queues across a leader
//! change.

mod features;

use futures::future::join_all;
use tests::Cluster;
use tokio::sync::{Barrier, watch};

use self::features::{Server, Stage, features};

/// Every feature in peace, then all of them again while the leader dies.
#[tokio::test(flavor = "multi_thread")]
async fn every_feature_works_and_survives_the_leader() {
    let cluster = Cluster::of(3).start().await;
    let peace = Stage { server: Server::RaftMq(&cluster), round: "peace", half_way: None };
    join_all(features(&peace)).await;

    let count = features(&peace).len();
    let half_way = Some((Barrier::new(count + 1), watch::Sender::new(false)));
    let fault = Stage { server: Server::RaftMq(&cluster), round: "fault", half_way };
    let (leader, _) = cluster.leader().await;
    let killing = async {
        let (everybody, dead) = fault.half_way.as_ref().expect("it is that round");
        everybody.wait().await;
        leader.kill();
        dead.send_replace(true);
    };
    // In one task: what fails ends the test, and nobody waits for it.
    tokio::join!(join_all(features(&fault)), killing);
    leader.start();
    cluster.finish().await;
}
