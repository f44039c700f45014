//! Has the released broker write the state that feature level 6 added.

use proto::admin::{AddSubscriptionsRequest, Subscription};
use proto::remoting::Frame;
use proto::v2::MessageType;
use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};
use tokio::net::TcpStream;

use crate::check::level_5::{auth_arguments, classic_send, connect};
use crate::check::level_6::{REFUNDS, group_options};
use crate::check::{ack, receive};
use crate::steps::{LATEST, admin, message, released, send};

pub(crate) const LISTINGS: [&str; 3] =
    ["topicStatus -t narrowed", "consumerProgress -g subscribed", "printMsg -t %DLQ%refunders"];

pub(crate) async fn write(cluster: &mut Cluster) {
    traffic(cluster).await;
    queues(cluster).await;
    resent_dead_letter(cluster).await;
    let mut connection = connect(cluster).await;
    let topic = Frame::new(17).with("topic", "flagged").with("writeQueueNums", 1).with("perm", 6);
    connection.ok(topic.with("order", true).with("topicSysFlag", 1)).await;
    connection.ok(Frame::new(200).with_body(group_options().to_string())).await;
}

/// Only a broker group of several replicas records its counts, so it has a learner meanwhile.
async fn traffic(cluster: &mut Cluster) {
    let learner = cluster.newcomer(2);
    learner.process().set_program(released(LATEST, "bin/broker"));
    learner.process().set_extra(auth_arguments(cluster, "audit"));
    learner.restart();
    eventually("the learner listens", CATCH_UP, async || {
        TcpStream::connect(learner.addresses.raft).await.map_err(|error| error.to_string())
    })
    .await;
    admin(cluster, &format!("addLearner -b broker-a -i 2 -r {}", learner.addresses.raft)).await;
    cluster.topic("counted", 1).await;
    // The second record proves that the first, with the counts of `counted`, is complete.
    for topic in ["counted", "indexed"] {
        send(cluster, message(topic, MessageType::Normal, topic)).await;
        let sent = cluster.leader().await.1.applied;
        eventually("the counts are recorded", CATCH_UP, async || {
            let status = cluster.leader().await.1;
            if status.applied > sent { Ok(()) } else { Err(status.to_string()) }
        })
        .await;
    }
    admin(cluster, "removePeer -b broker-a -i 2 --yes").await;
    learner.kill();
    cluster.forget(2);
}

/// A message in a queue beyond the read count, and a subscription.
async fn queues(cluster: &Cluster) {
    cluster.topic("narrowed", 2).await;
    let subscription =
        Subscription { topic: "narrowed".into(), group: "subscribed".into(), ..Default::default() };
    let add = AddSubscriptionsRequest {
        broker_name: "broker-a".into(),
        subscriptions: vec![subscription],
    };
    let added = cluster.nodes[0].rpc().admin().add_subscriptions(add).await.expect("a response");
    assert_eq!(added.into_inner().error, None);
    connect(cluster).await.ok(classic_send("narrowed", 1, "hidden")).await;
    admin(cluster, "updateTopic -t narrowed -w 1 -r 1").await;
}

async fn resent_dead_letter(cluster: &Cluster) {
    let (group, topic) = REFUNDS;
    let bodies = ["resent", "not-resent"];
    cluster.topic(topic, 1).await;
    for body in bodies {
        send(cluster, message(topic, MessageType::Normal, body)).await;
    }
    for delivery in receive(cluster, REFUNDS, 2, &bodies).await {
        cluster.nodes[0]
            .rpc()
            .give_up(group, topic, delivery.entry())
            .await
            .expect("a dead letter");
    }
    assert_eq!(resend_first_dead_letter(cluster).await, 1);
    ack(cluster, REFUNDS, &receive(cluster, REFUNDS, 2, &["resent"]).await[0].handle).await;
}

/// The request of the RPC `ResendDeadLetters`, which the releases up to 0.1.5 have.
#[derive(prost::Message)]
struct ResendRequest {
    #[prost(string, tag = "1")]
    group: String,
    #[prost(string, tag = "2")]
    broker_name: String,
    #[prost(uint64, repeated, tag = "3")]
    offsets: Vec<u64>,
}

#[derive(prost::Message)]
struct ResendResponse {
    #[prost(uint64, tag = "2")]
    count: u64,
}

/// Returns the number of messages that were resent.
async fn resend_first_dead_letter(cluster: &Cluster) -> u64 {
    let endpoint = tonic::transport::Endpoint::from_shared(format!(
        "http://{}",
        cluster.nodes[0].addresses.client
    ));
    let mut client = tonic::client::Grpc::new(endpoint.expect("an address").connect_lazy());
    client.ready().await.expect("a connection");

    let request =
        ResendRequest { group: REFUNDS.0.into(), broker_name: "broker-a".into(), offsets: vec![0] };
    let path = "/raftmq.admin.v1.Admin/ResendDeadLetters".parse().expect("a path");
    let codec = tonic_prost::ProstCodec::<ResendRequest, ResendResponse>::default();
    client
        .unary(tonic::Request::new(request), path, codec)
        .await
        .expect("a response")
        .get_ref()
        .count
}
