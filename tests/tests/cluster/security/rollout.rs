//! A running cluster goes from open and plaintext to enforcing and TLS, node by node.

use std::ffi::OsString;
use std::time::Duration;

use raftmq_client::{ClientConfig, Message, Producer, Tls};
use tests::cluster::ELECTION;
use tests::security::{Secured, credentials};
use tests::{Cluster, eventually};
use tokio::sync::watch;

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

#[tokio::test(flavor = "multi_thread")]
async fn security_is_turned_on_node_by_node_without_a_failed_send() {
    let secured = Secured::lay_out(Cluster::of(3).nameservers(2)).await;
    let cluster = &secured.cluster;
    cluster.heal();
    cluster.topic("orders", 4).await;
    // An open cluster ignores credentials, and speaks TLS with a certificate of its own.
    let list: Vec<String> = cluster.nameservers.iter().map(|it| it.address.to_string()).collect();
    let config = ClientConfig::new(&list.join(";")).expect("addresses");
    let config = config.credentials(credentials("app")).tls(Tls::Unverified);
    let producer = Producer::builder(config).topic("orders").build().await.expect("it starts");
    let (count, sent) = watch::channel(0);
    let load = tokio::spawn(async move {
        while !count.is_closed() {
            producer.send(Message::new("orders", "body")).await.expect("no send fails");
            count.send_modify(|count| *count += 1);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });

    roll(cluster, secured.settings("audit", &[]), &sent).await;
    secured.until_admin_is_known().await;
    let anonymous = cluster.nodes[0].rpc();
    let before = cluster.nodes[0].process().log().len();
    send(&anonymous, "orders").await.expect("audit mode refuses no send");
    cluster.nodes[0].says(before, "the request is not signed").await;
    let (code, output) =
        tests::mqadmin::run(cluster, &list[0], "createUser -u x -p y", ELECTION).await;
    assert!(code == 1 && output.contains("not signed"), "{output}");
    secured.user("app", &["Topic:orders"]).await;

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
