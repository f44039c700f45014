//! Pipelined sends at a broker, where plain ones are merged across connections.

use std::collections::BTreeSet;

use futures::future::join_all;
use proto::remoting::{Frame, Serialization};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::{TOPIC, of_queue, open_served, send};

/// Sends without waiting, and returns the responses in the order of the requests.
pub(super) async fn pipeline(connection: &mut Connection, requests: Vec<Frame>) -> Vec<Frame> {
    let mut responses = Vec::new();
    for request in &requests {
        connection.send(request.clone()).await;
    }
    for _ in &requests {
        responses.push(connection.next().await.expect("a response"));
    }
    responses.sort_by_key(|response| response.opaque);
    responses
}

pub(super) fn offset(response: &Frame) -> Option<u64> {
    response.field("queueOffset").map(|offset| offset.parse().expect("a number"))
}

pub(super) async fn stored(connection: &mut Connection, queue: usize) -> u64 {
    let end = connection.ok(of_queue(30).with("queueId", queue)).await;
    end.fields["offset"].parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread")]
async fn merged_sends_keep_their_order_and_fail_one_by_one() {
    const SENDS: usize = 200;
    const OVERSIZED: usize = 120;
    let cluster = Cluster::of(3).set("remoting.max_message_size", "64KiB").start().await;
    cluster.topic(TOPIC, 2).await;
    let leader = cluster.leader().await.0;
    let follower = cluster.followers().await.remove(0);
    let mut observer = open_served(leader.addresses.client).await;

    let nodes = [&leader, &leader, &leader, &leader, &follower];
    let producers = nodes.into_iter().enumerate().map(async |(client, node)| {
        let request = |nth: usize| {
            let body = "x".repeat(if (client, nth) == (0, OVERSIZED) { 65 << 10 } else { 1 });
            let not_plain = if client == 1 && nth % 31 == 7 { "BUYER_ID\u{1}1" } else { "" };
            let serialization = [Serialization::Json, Serialization::Binary][nth / 3 % 2];
            let properties = format!("UNIQ_KEY\u{1}{client}-{nth}\u{2}{not_plain}");
            Frame { serialization, ..send(TOPIC, &body).with("e", nth % 2).with("i", properties) }
        };
        let mut connection = Connection::open(node.addresses.client).await;
        pipeline(&mut connection, (0..SENDS).map(request).collect()).await
    });
    let mut taken = [BTreeSet::new(), BTreeSet::new()];
    for (client, responses) in join_all(producers).await.into_iter().enumerate() {
        let mut last = [None, None];
        for (nth, response) in responses.iter().enumerate() {
            if (client, nth) == (0, OVERSIZED) {
                assert!(response.remark.contains("remoting.max_message_size"), "{response:?}");
                continue;
            }
            let queue = nth % 2;
            let at = offset(response);
            assert!(at > last[queue] && taken[queue].insert(at), "{response:?}");
            assert_eq!(response.fields["transactionId"], format!("{client}-{nth}"));
            assert_eq!(response.fields["queueId"], queue.to_string());
            last[queue] = at;
        }
        let ticket = super::ticket(&responses[99]);
        let found = observer.ok(Frame::new(33).with("offset", ticket)).await;
        assert!(String::from_utf8_lossy(&found.body).contains(&format!("{client}-99")));
    }
    for (queue, taken) in taken.iter().enumerate() {
        assert_eq!(stored(&mut observer, queue).await, taken.len() as u64);
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn merged_sends_that_may_be_stored_are_never_reported_as_not_stored() {
    const SENDS: usize = 20;
    const OUTCOME_UNKNOWN: i32 = 1;
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 2).await;
    let leader = cluster.leader().await.0;
    let followers = cluster.followers().await;
    let mut producer = open_served(leader.addresses.client).await;

    followers.iter().for_each(|node| node.pause());
    let responses = pipeline(&mut producer, vec![send(TOPIC, "x"); SENDS]).await;
    assert!(responses.iter().all(|response| response.code != 0), "acknowledged without a quorum");
    followers.iter().for_each(|node| node.resume());
    eventually("a later send to another queue is committed", ELECTION, async || {
        let response = producer.call(send(TOPIC, "x").with("e", 1)).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;

    let unknown = responses.iter().filter(|response| response.code == OUTCOME_UNKNOWN).count();
    let stored = stored(&mut producer, 0).await;
    assert!(stored <= unknown as u64, "{stored} stored after {responses:?}");
    cluster.finish().await;
}
