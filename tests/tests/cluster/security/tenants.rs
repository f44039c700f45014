//! Isolation between users, and revocation on open streams.

use std::time::Duration;

use proto::{TransactionId, v2};
use tests::rpc::{Rpc, duration, resource};
use tests::security::{Secured, secret_key};
use tests::{Cluster, Failure, eventually, mqadmin};

use super::{DEADLINE, UNAUTHORIZED, client, message, until_sent};

const LONG_POLL: Duration = Duration::from_secs(20);

async fn receive(rpc: &Rpc, group: &str, topic: &str) -> Result<Vec<v2::Message>, Failure> {
    let request = v2::ReceiveMessageRequest {
        group: Some(resource(group)),
        message_queue: Some(v2::MessageQueue {
            topic: Some(resource(topic)),
            id: -1,
            ..Default::default()
        }),
        batch_size: 1,
        invisible_duration: Some(duration(Duration::from_secs(60))),
        ..Default::default()
    };
    rpc.receive(request, LONG_POLL).await
}

fn consumer_settings(group: &str, topic: &str) -> v2::Settings {
    let entry = v2::SubscriptionEntry { topic: Some(resource(topic)), expression: None };
    let subscription = v2::Subscription {
        group: Some(resource(group)),
        subscriptions: vec![entry],
        ..Default::default()
    };
    v2::Settings {
        client_type: Some(v2::ClientType::SimpleConsumer.into()),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handles_ids_and_dead_letters_give_no_access() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    for topic in ["orders", "other", "payments -a +message.type=TRANSACTION"] {
        secured.admin(&format!("updateTopic -w 1 -t {topic}")).await;
    }
    let endpoint = secured.cluster.nameservers[0].address;
    let owner = secured
        .user("owner", &["Topic:orders", "Topic:payments", "Topic:%DLQ%*", "Group:billing*"])
        .await;
    let thief = secured.user("thief", &["Topic:other", "Topic:%DLQ%*", "Group:other"]).await;
    // Both use the same client id.
    let [owner, thief] =
        [owner, thief].map(|user| Rpc::with_id(endpoint, "shared").signing(Some(user)));
    until_sent(&thief, "other").await;
    until_sent(&owner, "orders").await;

    let _open = owner.telemetry(consumer_settings("billing", "orders")).await.expect("it starts");
    let received = receive(&owner, "billing", "orders").await.expect("a message").remove(0);
    let system = received.system_properties.expect("properties");
    let handle = system.receipt_handle.expect("a handle");
    let entry = v2::AckMessageEntry { receipt_handle: handle, ..Default::default() };
    for (group, topic) in
        [("billing", "orders"), ("other", "orders"), ("billing", "other"), ("other", "other")]
    {
        let code = match thief.ack(group, topic, vec![entry.clone()]).await {
            Ok(entries) => entries[0].status.as_ref().expect("a status").code,
            Err(failure) => failure.code(),
        };
        let foreign = v2::Code::InvalidReceiptHandle.into();
        assert_eq!(code, if group == topic { foreign } else { UNAUTHORIZED }, "{group} {topic}");
    }
    thief.notify_client_termination(Some("other")).await.expect("its own group");
    let held = secured.admin("popInflight -g billing --json").await;
    assert!(held.contains("owner:shared"), "{held}");
    let connected = secured.admin("consumerConnection -g billing --json").await;
    assert!(connected.contains("owner:shared"), "{connected}");

    let mut half = message("payments", "0A");
    half.system_properties.as_mut().expect("properties").message_type =
        v2::MessageType::Transaction.into();
    let id = owner.send(&[half], DEADLINE).await.expect("stored").remove(0).transaction_id;
    for topic in ["payments", "other"] {
        assert!(
            thief.end_transaction(topic, &id, v2::TransactionResolution::Rollback).await.is_err()
        );
    }
    let unknown = id.parse().map(|id: TransactionId| TransactionId { number: id.number + 1, ..id });
    let unknown = unknown.expect("an id").to_string();
    for resolution in [v2::TransactionResolution::Commit, v2::TransactionResolution::Unspecified] {
        let end = async |id| format!("{:?}", thief.end_transaction("other", id, resolution).await);
        assert_eq!(end(&id).await, end(&unknown).await);
    }
    owner
        .end_transaction("payments", &id, v2::TransactionResolution::Commit)
        .await
        .expect("still open");

    owner.give_up("billing", "orders", entry).await.expect("dead-lettered");
    let stolen = receive(&thief, "other", "%DLQ%billing").await.expect_err("not its group");
    assert!(
        stolen.code() == UNAUTHORIZED && stolen.to_string().contains("Group:billing"),
        "{stolen}"
    );
    let letters = receive(&owner, "billing-letters", "%DLQ%billing").await.expect("its own");
    assert_eq!(letters.len(), 1);
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_ends_long_polls_and_streams_at_every_node() {
    let secured = Secured::start(Cluster::of(3), &[]).await;
    let cluster = &secured.cluster;
    secured.admin("updateTopic -t orders -w 1").await;
    // The first poll would create it, and the streams would then get its settings before their end.
    secured.admin("updateSubGroup -g billing").await;
    for revocation in [
        "deleteAcl -s User:app -r Topic:orders",
        "createAcl -s User:app -r Group:* -a Sub -d Deny",
        "updateUser -u app -s disable",
        "updateUser -u app -p another-key",
        "deleteUser -u app",
    ] {
        let app = secured.user("app", &["Topic:orders", "Group:billing"]).await;
        let mut streams = Vec::new();
        let mut polls = Vec::new();
        for address in cluster.access_points() {
            let rpc = client(address, &app);
            let open = async || {
                rpc.telemetry(consumer_settings("billing", "orders"))
                    .await
                    .map_err(|e| e.to_string())
            };
            streams.push(eventually("the stream opens", DEADLINE, open).await.1);
            polls.push(tokio::spawn(async move { receive(&rpc, "billing", "orders").await }));
        }
        let (leader, _) = cluster.leader().await;
        eventually("all polls wait", DEADLINE, async || {
            match leader.metric("raftmq_long_polls").await {
                Ok(4.0) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        secured.admin(revocation).await;
        for poll in polls {
            // A poll that ran until its timeout would be empty instead.
            let ended = poll.await.expect("no panic");
            assert_eq!(ended.map_err(|failure| failure.code()), Err(UNAUTHORIZED), "{revocation}");
        }
        for mut stream in streams {
            let ended = tokio::time::timeout(DEADLINE, stream.down.message()).await;
            assert!(matches!(ended, Ok(Err(_))), "{revocation}: {ended:?}");
        }
    }
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tenant_administers_only_its_namespace_and_a_reader_creates_nothing() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let cluster = &secured.cluster;
    let endpoint = secured.cluster.nameservers[0].address;
    secured.admin("updateBrokerConfig -b broker-a -k auto_create_topics -v true").await;
    secured.admin("updateTopic -t foreign -w 1").await;
    let reader = secured.user("reader", &[]).await;
    secured.admin("createAcl -s User:reader -r Topic:* -a Get -d Allow").await;
    let missing = client(endpoint, &reader).query_route("looked-at").await.expect_err("no topic");
    assert_eq!(missing.code(), v2::Code::TopicNotFound as i32, "{missing}");

    secured.user("tenant", &["Namespace:a"]).await;
    let file = secured.file("tenant.yml");
    let keys = format!("accessKey: tenant\nsecretKey: {}\n", secret_key("tenant"));
    std::fs::write(&file, keys).expect("a file");
    for (command, expected) in [
        ("updateTopic -t a%orders -w 2", 0),
        ("updateSubGroup -g a%billing", 0),
        ("sendMessage -t a%orders -p hello", 0),
        ("topicStatus -t a%orders", 0),
        ("consumerProgress -g a%billing", 0),
        ("resetOffsetByTime -g a%billing -t a%orders -s now --yes", 0),
        ("topicList", 0),
        ("deleteTopic -c DefaultCluster -t a%orders --yes", 0),
        ("deleteTopic -c DefaultCluster -t foreign --yes", 1),
        ("createAcl -s User:tenant -r * -a All -d Allow", 1),
    ] {
        let line = format!("{command} --credentials-file {}", file.display());
        let (code, output) =
            mqadmin::run(cluster, &endpoint.to_string(), &line, mqadmin::SOON).await;
        assert_eq!(code, expected, "{command}: {output}");
        if command == "topicList" {
            assert!(output.contains("a%orders") && !output.contains("foreign"), "{output}");
        }
    }
    secured.cluster.finish().await;
}
