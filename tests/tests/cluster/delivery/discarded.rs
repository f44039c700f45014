//! Responses that were written, and that their push consumer discarded.

use proto::v2;
use tests::cluster::DRAIN;
use tests::rpc::Rpc;
use tests::{Cluster, eventually};

use super::{POLL, push_request, send};

async fn receive(rpc: &Rpc, attempt_id: &str) -> Vec<v2::Message> {
    let mut request = push_request("audit", "orders");
    request.attempt_id = Some(attempt_id.to_owned());
    rpc.receive(request, POLL).await.unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_attempt_gets_the_messages_again_and_a_new_one_does_not() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders");
    let rpc = Rpc::with_id(cluster.nameservers[0].address, "paused");
    send(&cluster, &producer, 3, |_| {}).await;
    assert_eq!(receive(&rpc, "held").await.len(), 3);
    assert_eq!(receive(&rpc, "empty").await, []);

    send(&cluster, &producer, 5, |_| {}).await;
    assert_eq!(receive(&rpc, "discarded").await.len(), 5);
    let again = eventually("they are delivered again", DRAIN / 2, async || {
        Some(receive(&rpc, "discarded").await).filter(|it| !it.is_empty()).ok_or_else(String::new)
    })
    .await;
    let attempts = again.iter().map(|it| it.system_properties.as_ref().unwrap().delivery_attempt());
    assert_eq!(Vec::from_iter(attempts), [2; 5]);
    assert_eq!(receive(&rpc, "next").await, []);
    cluster.finish().await;
}
