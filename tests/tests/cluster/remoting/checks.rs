//! Transaction checks of producer groups.

use std::collections::BTreeSet;

use proto::remoting::Frame;
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};

use super::messages::{connect, send_with};
use super::{TOPIC, body, of_queue, open_served, send};

const HEARTBEAT: i32 = 34;
const GET_PRODUCER_CONNECTION_LIST: i32 = 204;

#[tokio::test(flavor = "multi_thread")]
async fn an_absent_producer_group_does_not_delay_the_checks_of_another() {
    let plan = Cluster::of(1).set("transaction.timeout", "1s");
    let cluster = plan
        .set("transaction.check_interval", "1s")
        .set("transaction.check_max", "1000")
        .start()
        .await;
    let mut live = connect(&cluster, 1).await;
    let mut absent = Connection::open(cluster.nodes[0].addresses.client).await;
    for _ in 0..tests::scale::scaled(2, 200) {
        for _ in 0..500 {
            absent.send(send_with("TRAN_MSG=true;PGROUP=absent")).await;
        }
        absent.ok(send_with("TRAN_MSG=true;PGROUP=absent")).await;
    }
    drop(absent);
    for id in 0..5 {
        live.ok(send_with(&format!("TRAN_MSG=true;PGROUP=live;UNIQ_KEY={id}"))).await;
    }
    let mut checked = BTreeSet::new();
    while checked.len() < 5 {
        let check = tokio::time::timeout(CATCH_UP, live.next()).await.expect("a check");
        checked.insert(check.expect("an open connection").fields["msgId"].clone());
    }
    assert_eq!(Vec::from_iter(checked), ["0", "1", "2", "3", "4"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn producers_at_a_killed_access_point_do_not_delay_checks() {
    const GONE: usize = 40;
    const TRANSACTIONS: usize = 30;
    let plan = Cluster::of(3).set("transaction.timeout", "1s");
    let cluster = plan.set("transaction.check_interval", "1s").start().await;
    cluster.topic(TOPIC, 1).await;
    let follower = cluster.followers().await.remove(0);
    let mut live = open_served(cluster.leader().await.0.addresses.client).await;
    let mut gone = Vec::new();
    for id in 0..GONE {
        let heartbeat = json!({
            "clientID": format!("gone-{id}"),
            "producerDataSet": [{ "groupName": "tellers" }],
        });
        let mut producer = open_served(follower.addresses.client).await;
        producer.ok(Frame::new(HEARTBEAT).with_body(heartbeat.to_string())).await;
        gone.push(producer);
    }
    eventually("the leader knows the producers", CATCH_UP, async || {
        let known = registered_producers(&mut live).await;
        if known == GONE { Ok(()) } else { Err(format!("it knows {known}")) }
    })
    .await;

    follower.kill();
    for id in 0..TRANSACTIONS {
        live.ok(send_with(&format!("TRAN_MSG=true;PGROUP=tellers;UNIQ_KEY={id}"))).await;
    }
    let mut checked = BTreeSet::new();
    while checked.len() < TRANSACTIONS {
        let check = tokio::time::timeout(2 * CATCH_UP, live.next()).await.expect("a check");
        checked.insert(check.expect("an open connection").fields["msgId"].clone());
    }
    let known = registered_producers(&mut live).await;
    assert!(known > GONE, "the checks waited until the other producers had expired");
    cluster.finish().await;
}

async fn registered_producers(connection: &mut Connection) -> usize {
    let request = Frame::new(GET_PRODUCER_CONNECTION_LIST).with("producerGroup", "tellers");
    let response = connection.call(request).await;
    if response.code != 0 {
        return 0;
    }
    body(&response)["connectionSet"].as_array().map_or(0, Vec::len)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_template_route_names_every_broker_group_and_creates_no_topic() {
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("orders", 1).await;
    let mut producer = open_served(cluster.nodes[0].addresses.client).await;
    let route = body(&producer.ok(Frame::new(105).with("topic", "TBW102")).await);
    for group in 0..2 {
        assert!(route["brokerDatas"][group]["brokerAddrs"]["0"].is_string(), "{route}");
        assert_eq!(route["queueDatas"][group]["writeQueueNums"], 0);
    }
    assert_eq!(producer.call(send("new", "x").with("c", "TBW102").with("d", 4)).await.code, 17);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_that_passes_a_transactional_message_on_takes_no_part_in_its_producer_group() {
    let cluster = Cluster::of(1).start().await;
    let mut relay = connect(&cluster, 1).await;
    let passed_on =
        |more: &str| send_with(&format!("TRAN_MSG=true;PGROUP=tellers{more}")).with("a", "relay");
    let stored =
        async |relay: &mut Connection| relay.ok(of_queue(30)).await.fields["offset"].clone();

    relay.ok(passed_on(";MAX_OFFSET=7")).await;
    relay.ok(passed_on(";POP_CK=0 0")).await;
    assert_eq!(stored(&mut relay).await, "2", "received messages are delivered at once");

    // Without a sign that it was received, it may be a transaction. So is one that the sender began.
    relay.ok(passed_on("")).await;
    relay.ok(send_with("TRAN_MSG=true;PGROUP=relay;MAX_OFFSET=7").with("a", "relay")).await;
    assert_eq!(stored(&mut relay).await, "2");

    eventually("the leader knows the sender", CATCH_UP, async || {
        let own = Frame::new(GET_PRODUCER_CONNECTION_LIST).with("producerGroup", "relay");
        let response = relay.call(own).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    assert_eq!(registered_producers(&mut relay).await, 0);
    cluster.finish().await;
}
