//! Apache's Java client and mqadmin, unmodified.

use std::time::Duration;

use tests::security::Secured;
use tests::{Cluster, classic};

#[tokio::test(flavor = "multi_thread")]
async fn the_classic_java_client_and_apaches_mqadmin_work() {
    let class_path = classic::install(classic::CURRENT);
    let cluster = Cluster::of(3).set("auto_create_topics", "true").start().await;
    let more = ["broadcastReset", "pop", "direct"];
    let scenarios = [&more[..], &classic::SCENARIOS_OF_5, &classic::SCENARIOS].concat();
    classic::run(&class_path, &cluster.nameservers[0].address.to_string(), &[], &scenarios).await;

    // What the client compressed reaches gRPC readers plain.
    let rpc = cluster.nameservers[0].rpc();
    let queue = rpc.query_route("compression").await.expect("a route").remove(0);
    let (pulled, _) = rpc.pull("grpc", &queue, 0, Duration::ZERO).await.expect("messages");
    let bodies: Vec<_> = pulled.iter().map(|message| &message.body).collect();
    assert!(bodies == ["LZ4", "ZLIB", "ZSTD"].map(|format| format.repeat(5000)).each_ref());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_classic_java_client_signs_encrypts_and_manages_users() {
    let class_path = classic::install(classic::CURRENT);
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let file = std::fs::read_to_string(secured.file("admin.yml")).expect("the first user");
    let key = file.lines().find_map(|line| line.strip_prefix("secretKey: ")).expect("its key");
    let properties = ["accessKey=admin", &format!("secretKey={key}"), "tls.enable=true"];
    let name_server = secured.cluster.nameservers[0].address.to_string();
    classic::run(&class_path, &name_server, &properties, &["users", "sends", "retries", "reply"])
        .await;
    secured.cluster.finish().await;
}
