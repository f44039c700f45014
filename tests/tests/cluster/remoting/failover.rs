//! Classic clients at a NameServer, while leaders die.

use std::collections::BTreeSet;

use proto::remoting::Frame;
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::{
    TOPIC, body, commit, committed, heartbeat, locks, of_queue, open_served, send, send_back,
    ticket, until_served,
};

async fn holds(connection: &mut Connection, client: &str) -> bool {
    body(&connection.ok(locks(41, client)).await)["lockOKMQSet"] != json!([])
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_offsets_members_and_locks_survive_the_leader() {
    const SENDS: usize = 200;
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let open = || Connection::open(cluster.nameservers[0].address);
    let mut one = open().await;
    let mut other = open().await;
    let mut producer = open().await;
    until_served(&mut one).await;
    one.ok(heartbeat("one")).await;
    other.ok(heartbeat("other")).await;
    let first = producer.ok(send(TOPIC, "first")).await;
    one.ok(commit(1)).await;
    assert!(holds(&mut one, "one").await);

    let (leader, status) = cluster.leader().await;
    let mut offsets = BTreeSet::new();
    for number in 0..SENDS {
        producer.send(send(TOPIC, "x")).await;
        if number == SENDS / 2 {
            leader.kill();
        }
    }
    let mut failed = 0;
    for _ in 0..SENDS {
        let response = producer.next().await.expect("a response");
        match response.field("queueOffset") {
            Some(offset) => assert!(offsets.insert(offset.parse::<usize>().expect("a number"))),
            None => failed += 1,
        }
    }
    cluster.leader_after(status.term).await;
    until_served(&mut one).await;
    // A send may fail if the election takes over 3 s. None is lost, and none stored twice.
    let stored: usize = one.ok(of_queue(30)).await.fields["offset"].parse().expect("a number");
    assert!(
        offsets.last() < Some(&stored) && stored <= 1 + SENDS,
        "{stored} stored, {failed} failed"
    );

    assert_eq!(committed(&mut one).await, "1");
    eventually("the new leader knows both members", ELECTION, async || {
        let members = one.call(of_queue(38)).await;
        let both = members.code == 0 && body(&members)["consumerIdList"] == json!(["one", "other"]);
        if both { Ok(()) } else { Err(format!("{members:?}")) }
    })
    .await;
    assert!(!holds(&mut other, "other").await);
    other.ok(locks(42, "other")).await;
    assert!(!holds(&mut other, "other").await);
    one.ok(locks(42, "one")).await;
    assert!(holds(&mut other, "other").await);
    one.ok(send_back(ticket(&first))).await;
    let letters = one.ok(of_queue(30).with("topic", "%DLQ%billing")).await;
    assert_eq!(letters.fields["offset"], "1");
    leader.start();
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_leader_no_error_is_sent_that_a_client_takes_for_a_result() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let address = cluster.nameservers[0].address;
    let mut producer = open_served(address).await;
    let sent = producer.ok(send(TOPIC, "x")).await;
    cluster.nodes[0].kill();

    let code =
        async |request: Frame| Some(Connection::open(address).await.try_call(request).await?.code);
    let (offset, back, members, end) = tokio::join!(
        code(of_queue(14)),
        code(send_back(ticket(&sent))),
        code(of_queue(38)),
        code(of_queue(30))
    );
    assert_eq!((offset, back, members), (None, None, None));
    assert!(matches!(end, Some(1 | 14)), "{end:?}");
    cluster.nodes[0].start();
    cluster.leader().await;
    cluster.finish().await;
}
