//! Pop, frame by frame.

use proto::remoting::Frame;
use tests::Cluster;

use super::{TOPIC, committed, of_queue, open_served, send, until_served};

const NOT_FOUND: i32 = 19;

pub(crate) fn pop() -> Frame {
    let fields = [("maxMsgNums", 32), ("invisibleTime", 300_000), ("pollTime", 0), ("initMode", 1)];
    fields.into_iter().fold(of_queue(200_050), |frame, (name, value)| frame.with(name, value))
}

pub(crate) fn ack(checkpoint: &str) -> Frame {
    of_queue(200_051).with("offset", 0).with("extraInfo", checkpoint)
}

pub(crate) fn change_invisible(checkpoint: &str, ms: u64) -> Frame {
    Frame { code: 200_053, ..ack(checkpoint).with("invisibleTime", ms) }
}

pub(crate) fn checkpoint(popped: &Frame) -> String {
    let text = String::from_utf8_lossy(&popped.body);
    let (_, rest) = text.split_once("POP_CK\u{1}").expect("a checkpoint");
    rest.split('\u{2}').next().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_checkpoint_survives_the_leader_but_not_a_redelivery() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let mut client = open_served(cluster.nameservers[0].address).await;
    client.ok(send(TOPIC, "x")).await;
    let first = checkpoint(&client.ok(pop()).await);

    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    until_served(&mut client).await;
    assert_eq!(client.call(pop()).await.code, NOT_FOUND, "it is still invisible");
    client.ok(change_invisible(&first, 0)).await;
    let second = checkpoint(&client.ok(pop().with("pollTime", 5000)).await);
    assert_ne!(client.call(change_invisible(&first, 0)).await.code, 0);
    assert_ne!(client.call(ack("no checkpoint")).await.code, 0);
    assert_eq!(committed(&mut client).await, "0");

    // As Java rebuilds a checkpoint.
    let changed = client.ok(change_invisible(&second, 60_000)).await.fields;
    let time = &changed["popTime"];
    let id = &changed["reviveQid"];
    client.ok(ack(&format!("0 {time} 60000 {id} 0 broker-a 0 0"))).await;
    assert_eq!(committed(&mut client).await, "1");
    leader.start();
    cluster.finish().await;
}
