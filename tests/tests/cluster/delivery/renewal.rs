//! Messages that push consumers hold across leader changes.

use std::time::Duration;

use proto::limits::AUTO_RENEW_INVISIBLE;
use proto::v2::{self, MessageType};
use tests::rpc::Rpc;
use tests::{Cluster, throughout};

use super::{POLL, admin, entry, group, push_request, send};

const COUNT: usize = 30;

async fn receive(rpc: &Rpc, group: &str) -> Vec<v2::Message> {
    rpc.receive(push_request(group, "orders"), POLL).await.unwrap_or_default()
}

async fn is_acked(rpc: &Rpc, group: &str, messages: &[v2::Message]) -> bool {
    let results = rpc.ack(group, "orders", messages.iter().map(entry).collect()).await;
    let is_ok = |it: &v2::AckMessageResultEntry| {
        it.status.as_ref().is_some_and(|it| it.code() == v2::Code::Ok)
    };
    results.expect("a response").iter().all(is_ok)
}

/// Each consumer group has one kind of evidence that its response arrived, or none.
#[tokio::test(flavor = "multi_thread")]
async fn new_leader_renews_held_messages_and_redelivers_lost_ones() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic_of("orders", 1, MessageType::Fifo).await;
    for name in ["transferred", "confirmed", "reported", "acking", "lost"] {
        group(&cluster, name, true, 9).await;
    }
    send(&cluster, &cluster.producer("orders"), COUNT, |it| it.message_group = Some("k".into()))
        .await;
    let survivor = |name| Rpc::with_id(cluster.nameservers[0].address, name);

    let term = cluster.leader().await.1.term;
    let transferred = receive(&survivor("transferred"), "transferred").await;
    admin(&cluster, "transferLeader -b broker-a").await;
    let (leader, status) = cluster.leader_after(term).await;
    let direct = |name| Rpc::with_id(leader.addresses.client, name);
    let confirmed = receive(&direct("confirmed"), "confirmed").await;
    for _ in 0..2 {
        assert_eq!(receive(&direct("confirmed"), "confirmed").await, []);
    }
    let reported = receive(&survivor("reported"), "reported").await;
    let mut acking = receive(&direct("acking"), "acking").await;
    let lost = receive(&direct("lost"), "lost").await;
    leader.kill();
    cluster.leader_after(status.term).await;
    assert_eq!([&transferred, &confirmed, &reported, &acking, &lost].map(Vec::len), [COUNT; 5]);

    let mut redelivered = Vec::new();
    throughout(
        "nothing is redelivered",
        AUTO_RENEW_INVISIBLE + Duration::from_secs(5),
        async || {
            let poll = async |name| receive(&survivor(name), name).await;
            let (a, b, c, d, again) = tokio::join!(
                poll("transferred"),
                poll("confirmed"),
                poll("reported"),
                poll("acking"),
                poll("lost")
            );
            redelivered.extend(again);
            let counts = [a, b, c, d].map(|it| it.len());
            if counts != [0; 4] {
                return Err(format!("{counts:?}"));
            }
            assert!(is_acked(&survivor("acking"), "acking", &[acking.remove(0)]).await);
            Ok(())
        },
    )
    .await;
    for (name, held) in [
        ("transferred", transferred),
        ("confirmed", confirmed),
        ("reported", reported),
        ("acking", acking),
    ] {
        assert!(is_acked(&survivor(name), name, &held).await, "{name}");
    }
    assert_eq!(redelivered.len(), COUNT);
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pop_that_commits_after_its_deadline_is_released() {
    let plan = Cluster::of(3).set("raft.election_timeout_min", "8s");
    let cluster = plan.set("raft.election_timeout_max", "10s").start().await;
    cluster.topic("orders", 1).await;
    send(&cluster, &cluster.producer("orders"), 1, |_| {}).await;
    let rpc = cluster.leader().await.0.rpc();
    let followers = cluster.followers().await;
    for node in &followers {
        node.pause();
    }
    let late = rpc.receive(push_request("audit", "orders"), Duration::ZERO).await;
    for node in &followers {
        node.resume();
    }
    assert_eq!(late.unwrap_or_default(), []);
    assert_eq!(super::receive(&cluster, "audit", "orders", super::HOUR).await[0].attempt, 1);
    cluster.finish().await;
}
