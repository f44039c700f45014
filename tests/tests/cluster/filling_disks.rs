//! Disks that fill up under concurrent senders of both protocols, at every access point.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::future::join_all;
use proto::v2::Code;
use tests::cluster::{CATCH_UP, ClusterBuilder};
use tests::file_system::Mount;
use tests::{Cluster, Producer, eventually};

use crate::delivery::stored;
use crate::remoting::{open_served, send};

const MIB: u64 = 1 << 20;
const BODY: usize = 16 << 10;
/// Of each protocol.
const SENDERS: usize = 16;
const SYSTEM_BUSY: i32 = 2;
/// Senders continue for this long after the first failure: longer than a full leader waits before
/// it transfers leadership.
const OBSERVATION: Duration = Duration::from_secs(8);

#[derive(Debug, Default)]
struct Outcomes {
    stored: u64,
    refused: u64,
    /// By error text.
    other: BTreeMap<String, usize>,
    first_failure: Option<Instant>,
}

impl Outcomes {
    fn add(&mut self, result: Result<(), (i32, String)>, busy: i32) {
        let Err((code, text)) = result else { return self.stored += 1 };
        self.first_failure.get_or_insert_with(Instant::now);
        if code == busy && text.contains("disk") {
            self.refused += 1;
        } else {
            *self.other.entry(format!("{code}: {text}")).or_default() += 1;
        }
    }

    fn is_complete(&self) -> bool {
        assert!(self.stored * (BODY as u64) < 1024 * MIB, "the disks never fill");
        self.first_failure.is_some_and(|at| at.elapsed() > OBSERVATION)
    }
}

async fn fill(cluster: &Cluster) -> Outcomes {
    let outcomes = RefCell::new(Outcomes::default());
    let addresses = cluster.access_points();
    let grpc = async |sender: usize| {
        let address = addresses[sender % addresses.len()];
        let producer = Producer::new(&[address], "orders", &cluster.ledger).with_bodies_of(BODY);
        while !outcomes.borrow().is_complete() {
            let (number, message) = producer.next_message();
            let result = producer.attempt(number, &message).await;
            let result = result.map_err(|it| (it.code(), it.to_string()));
            outcomes.borrow_mut().add(result, Code::TooManyRequests.into());
        }
    };
    let classic = async |sender: usize| {
        let mut connection = open_served(addresses[sender % addresses.len()]).await;
        while !outcomes.borrow().is_complete() {
            let id = format!("UNIQ_KEY\u{1}{:032X}", rand::random::<u128>());
            let sent = connection.call(send("orders", &"x".repeat(BODY)).with("i", id)).await;
            let result = if sent.code == 0 { Ok(()) } else { Err((sent.code, sent.remark)) };
            outcomes.borrow_mut().add(result, SYSTEM_BUSY);
        }
    };
    tokio::join!(join_all((0..SENDERS).map(&grpc)), join_all((0..SENDERS).map(&classic)));
    eprintln!("{:?}", outcomes.borrow());
    outcomes.take()
}

async fn on_small_disks(plan: ClusterBuilder, directory: &str, mib: u64) -> (Cluster, Vec<Mount>) {
    let cluster = plan.set("log.segment_size", "9MiB").alone().lay_out().await;
    let mounts: Vec<Mount> = cluster.nodes.iter().map(|_| Mount::new(mib * MIB)).collect();
    for (mount, node) in mounts.iter().zip(&cluster.nodes) {
        mount.serve(&node.directory().join(directory));
    }
    cluster.heal();
    cluster.topic("orders", 1).await;
    (cluster, mounts)
}

/// Enlarges the disks, and returns the number of messages that were stored until then.
async fn recover(cluster: &Cluster, mounts: &[Mount]) -> u64 {
    mounts.iter().for_each(|mount| mount.resize(2048 * MIB));
    let producer = cluster.producer("orders");
    let (number, message) = producer.next_message();
    eventually("sends are accepted again", CATCH_UP, async || {
        producer.attempt(number, &message).await.map_err(|it| it.to_string())
    })
    .await;
    stored(cluster, "orders").await[0] - 1
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn disks_that_fill_together_refuse_every_send_and_keep_their_leader() {
    // The state is on the machine's disk, which must not count as full.
    let plan = Cluster::of(3).set("log.disk_full", "70").set("log.disk_reserve", "1GiB");
    let (cluster, mounts) = on_small_disks(plan, "raft", 200).await;
    let (leader, before) = cluster.leader().await;
    let followers = mounts.iter().zip(&cluster.nodes).filter(|(_, node)| node.id != leader.id);
    // The leader notices first, while its followers' reports still show space.
    followers.clone().for_each(|(mount, _)| mount.resize(260 * MIB));
    let (outcomes, ()) = tokio::join!(fill(&cluster), async {
        leader.says(0, "the disk is full: sends are refused").await;
        followers.for_each(|(mount, _)| mount.fill());
    });
    assert!(outcomes.refused > 0 && outcomes.other.is_empty(), "{outcomes:?}");
    assert_eq!(cluster.leader().await.1.term, before.term, "leadership went to another full disk");
    assert_eq!(recover(&cluster, &mounts).await, outcomes.stored);
    cluster.finish().await;
}

/// The leader has appended the sends that were in flight, so only their outcome is unknown.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn sends_are_refused_once_the_followers_reject_entries() {
    let (cluster, mounts) = on_small_disks(Cluster::of(3), "raft/log", 50).await;
    let leader = cluster.leader().await.0;
    let at = cluster.nodes.iter().position(|node| node.id == leader.id).expect("a member");
    mounts[at].resize(200 * MIB);
    let outcomes = fill(&cluster).await;
    let unknown: usize = outcomes.other.values().sum();
    assert!(outcomes.refused > 0 && unknown <= 2 * SENDERS, "{outcomes:?}");
    let found = recover(&cluster, &mounts).await;
    let possible = outcomes.stored..=outcomes.stored + unknown as u64;
    assert!(possible.contains(&found), "{found} messages after {outcomes:?}");
    cluster.finish().await;
}
