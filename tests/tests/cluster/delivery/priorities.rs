//! Priorities behind a backlog of retries, and beside empty fields.

use std::time::Duration;

use proto::v2::MessageType;
use tests::Cluster;

use super::{HOUR, group, receive, send, stored};

#[tokio::test(flavor = "multi_thread")]
async fn a_high_priority_overtakes_any_number_of_retries() {
    const LOW: usize = 1500;
    let cluster = Cluster::of(1).start().await;
    cluster.topic_of("jobs", 4, MessageType::Priority).await;
    let producer = cluster.producer("jobs");
    let rpc = cluster.nameservers[0].rpc();
    send(&cluster, &producer, LOW, |it| it.priority = Some(0)).await;
    send(&cluster, &producer, 1, |it| it.priority = Some(3)).await;
    let mut held = Vec::new();
    while held.len() <= LOW {
        held.extend(receive(&cluster, "workers", "jobs", HOUR).await);
    }
    for chunk in held[1..].chunks(50).chain([&held[..1]]) {
        let fail = chunk
            .iter()
            .map(|it| rpc.change_invisible_duration("workers", "jobs", it.entry(), Duration::ZERO));
        futures::future::try_join_all(fail).await.expect("responses");
    }
    let first = receive(&cluster, "workers", "jobs", HOUR).await.remove(0);
    assert_eq!((first.id, first.attempt), (held[0].id.clone(), 2));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_high_priority_overtakes_the_retries_of_an_ordered_group() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic_of("jobs", 4, MessageType::Priority).await;
    group(&cluster, "workers", true, 9).await;
    let producer = cluster.producer("jobs");
    let rpc = cluster.nameservers[0].rpc();
    send(&cluster, &producer, 32, |it| it.priority = Some(0)).await;
    for held in receive(&cluster, "workers", "jobs", HOUR).await {
        let fail = rpc.change_invisible_duration("workers", "jobs", held.entry(), Duration::ZERO);
        fail.await.expect("a response");
    }
    send(&cluster, &producer, 1, |it| it.priority = Some(3)).await;
    let first = receive(&cluster, "workers", "jobs", HOUR).await.remove(0);
    assert_eq!(first.raw.system_properties.and_then(|it| it.priority), Some(3));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_message_group_is_an_absent_one() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic_of("jobs", 4, MessageType::Priority).await;
    send(&cluster, &cluster.producer("jobs"), 1, |it| {
        it.priority = Some(3);
        it.message_group = Some(String::new());
    })
    .await;
    assert_eq!(stored(&cluster, "jobs").await, [0, 0, 0, 1]);
    cluster.finish().await;
}
