//! A running cluster goes from open and plaintext to enforcing and TLS, by the steps of security.md.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::time::Duration;

use proto::remoting::Frame;
use raftmq_client::{ClientConfig, Message, Producer, Tls};
use serde_json::json;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::security::{Secured, credentials, secret_key};
use tests::{Cluster, eventually};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::send;

/// Restarts each node with these arguments, and waits for `sent` to grow before the next.
async fn roll(cluster: &Cluster, settings: Vec<OsString>, sent: &watch::Receiver<u64>) {
    for node in &cluster.nodes {
        assert!(node.stop().await.success());
        node.process().set_extra(settings.clone());
        node.start();
        until_serving(async || node.is_ready().await, sent).await;
    }
    for nameserver in &cluster.nameservers {
        nameserver.process().terminate();
        assert!(nameserver.exit(ELECTION).await.success());
        nameserver.process().set_extra(settings.clone());
        nameserver.start();
        until_serving(async || nameserver.is_ready().await, sent).await;
    }
}

async fn until_serving(is_ready: impl AsyncFn() -> bool, sent: &watch::Receiver<u64>) {
    eventually("the node is ready", ELECTION, async || {
        is_ready().await.then_some(()).ok_or_else(String::new)
    })
    .await;
    let wanted = *sent.borrow() + 20;
    let mut sent = sent.clone();
    let grown = tokio::time::timeout(ELECTION, sent.wait_for(|sent| *sent >= wanted)).await;
    assert!(grown.is_ok_and(|grown| grown.is_ok()), "sends continue");
}

/// Sends until the receiver of its count is dropped.
async fn start_load(config: ClientConfig) -> (watch::Receiver<u64>, JoinHandle<()>) {
    let producer = Producer::builder(config).topic("orders").build().await.expect("it starts");
    let (count, sent) = watch::channel(0);
    let load = tokio::spawn(async move {
        while !count.is_closed() {
            producer.send(Message::new("orders", "body")).await.expect("no send fails");
            count.send_modify(|count| *count += 1);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    (sent, load)
}

/// Whether a user's orderly consumer with this id gets or keeps the lock of a queue.
async fn locks(access_point: SocketAddr, user: &str, client_id: &str, queue: u32) -> bool {
    let queues = json!([{ "topic": "orders", "brokerName": "broker-a", "queueId": queue }]);
    let body = json!({ "consumerGroup": "billing", "clientId": client_id, "mqSet": queues });
    let mut connection = Connection::open(access_point).await.signing(user, &secret_key(user));
    let held = eventually("a response", ELECTION, async || {
        let response = connection.call(Frame::new(41).with_body(body.to_string())).await;
        if response.code == 0 { Ok(response.body) } else { Err(response.remark) }
    });
    String::from_utf8_lossy(&held.await).contains("orders")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_lock_keeps_its_holder_between_audit_and_enforce_mode() {
    let secured = Secured::start(Cluster::of(1).nameservers(2), &[]).await;
    secured.admin("updateTopic -t orders -w 2").await;
    for user in ["app", "other"] {
        secured.user(user, &["Topic:orders", "Group:billing"]).await;
    }
    let broker = &secured.cluster.nodes[0];
    let auditing = &secured.cluster.nameservers[1];
    auditing.process().set_extra(secured.settings("audit", &[]));
    auditing.restart();
    secured.until_admin_is_known().await;
    let audit = auditing.address;
    let enforce = broker.addresses.client;

    assert!(locks(audit, "app", "one", 0).await);
    assert!(locks(enforce, "app", "one", 0).await);
    assert!(!locks(enforce, "app", "two", 0).await);
    assert!(locks(audit, "app", "one", 0).await);

    assert!(locks(enforce, "app", "one", 1).await);
    assert!(locks(audit, "app", "one", 1).await);
    for claimed in ["one", "app:one"] {
        assert!(!locks(enforce, "other", claimed, 1).await, "{claimed}");
    }
    secured.cluster.no_panics();
}

#[tokio::test(flavor = "multi_thread")]
async fn security_is_turned_on_node_by_node_without_a_failed_send() {
    let secured = Secured::lay_out(Cluster::of(3).nameservers(2)).await;
    let cluster = &secured.cluster;
    cluster.heal();
    cluster.topic("orders", 4).await;
    let list: Vec<String> = cluster.nameservers.iter().map(|it| it.address.to_string()).collect();
    let open = ClientConfig::new(&list.join(";")).expect("addresses");
    let (sent, load) = start_load(open.clone()).await;

    roll(cluster, secured.settings("audit", &[]), &sent).await;
    secured.until_admin_is_known().await;
    let anonymous = cluster.nodes[0].rpc();
    let before = cluster.nodes[0].process().log().len();
    // The load's sends are unsigned too, and equal refusals are logged only once in 10 s.
    eventually("an unsigned send is audited", ELECTION, async || {
        send(&anonymous, "orders").await.expect("audit mode refuses no send");
        let log = cluster.nodes[0].process().log();
        let is_audited = log[before..].contains("the request is not signed");
        is_audited.then_some(()).ok_or_else(|| log[before..].to_owned())
    })
    .await;
    let (code, output) =
        tests::mqadmin::run(cluster, &list[0], "createUser -u x -p y", ELECTION).await;
    assert!(code == 1 && output.contains("not signed"), "{output}");
    secured.user("app", &["Topic:orders"]).await;
    drop(sent);
    load.await.expect("no send failed");
    let verified = Tls::Roots { pem: std::fs::read(secured.file("ca.pem")).expect("the CA") };
    let (sent, load) = start_load(open.credentials(credentials("app")).tls(verified)).await;

    // A client with sufficient permissions causes no audit entry, even at startup.
    let before = cluster.nameservers[0].process().log().len();
    let config = ClientConfig::new(&list[0]).expect("an address").credentials(credentials("app"));
    let second = Producer::builder(config).topic("orders").build().await.expect("it starts");
    second.send(Message::new("orders", "body")).await.expect("it is stored");
    second.close().await;
    let log = cluster.nameservers[0].process().log();
    assert!(!log[before..].contains("no permission"), "{}", &log[before..]);

    roll(cluster, secured.settings("enforce", &["tls.mode=required"]), &sent).await;
    assert!(send(&anonymous, "orders").await.is_err());
    drop(sent);
    load.await.expect("no send failed");
    secured.admin("verifyReplicas").await;
    cluster.no_panics();
}
