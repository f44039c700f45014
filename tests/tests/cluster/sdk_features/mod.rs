//! The SDK's features against a group of three brokers: once without faults, and once with the
//! leader killed half way through each feature.
//!
//! `sdk.rs` has the longer tests: load, order, transactions and shared queues across a leader
//! change.

mod features;

use futures::future::join_all;
use tests::Cluster;
use tokio::sync::{Barrier, watch};

use self::features::{Server, TestEnv, features};

#[tokio::test(flavor = "multi_thread")]
async fn every_feature_works_with_and_without_a_leader_kill() {
    let cluster = Cluster::of(3).start().await;
    let healthy = TestEnv { server: Server::RaftMq(&cluster), round: "healthy", half_way: None };
    join_all(features(&healthy)).await;

    let count = features(&healthy).len();
    let half_way = Some((Barrier::new(count + 1), watch::Sender::new(false)));
    let fault = TestEnv { server: Server::RaftMq(&cluster), round: "fault", half_way };
    let (leader, _) = cluster.leader().await;
    let killing = async {
        let (everybody, dead) = fault.half_way.as_ref().expect("the fault round has a barrier");
        everybody.wait().await;
        leader.kill();
        dead.send_replace(true);
    };
    // One task runs both, so that a panic ends the test instead of blocking the barrier.
    tokio::join!(join_all(features(&fault)), killing);
    leader.start();
    cluster.finish().await;
}
