//! Apache's Java client and mqadmin, unmodified.

use std::time::Duration;

use tests::cluster::DRAIN;
use tests::security::Secured;
use tests::{Cluster, classic, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn the_classic_java_client_and_apaches_mqadmin_work() {
    let class_path = classic::install(classic::CURRENT);
    let cluster = Cluster::of(3).set("auto_create_topics", "true").start().await;
    let more = ["broadcastReset", "pop", "direct"];
    let scenarios = [&more[..], &classic::SCENARIOS_OF_5, &classic::SCENARIOS].concat();
    classic::run(&class_path, &cluster.nameservers[0].address.to_string(), &[], &scenarios).await;

    // gRPC consumers get the classic client's compressed bodies decompressed.
    let rpc = cluster.nameservers[0].rpc();
    let queue = rpc.query_route("compression").await.expect("a route").remove(0);
    let (pulled, _) = rpc.pull("grpc", &queue, 0, Duration::ZERO).await.expect("messages");
    let bodies: Vec<_> = pulled.iter().map(|message| &message.body).collect();
    assert!(bodies == ["LZ4", "ZLIB", "ZSTD"].map(|format| format.repeat(5000)).each_ref());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_classic_java_client_works_with_tls_users_and_no_topics_created_on_use() {
    let class_path = classic::install(classic::CURRENT);
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let file = std::fs::read_to_string(secured.file("admin.yml")).expect("the first user");
    let key = file.lines().find_map(|line| line.strip_prefix("secretKey: ")).expect("its key");
    let properties = ["accessKey=admin", &format!("secretKey={key}"), "tls.enable=true"];
    let name_server = secured.cluster.nameservers[0].address.to_string();
    secured.admin("updateTopic -t RMQ_TRACE_TOPIC -w 1").await;
    let more = [
        "recall",
        "compression",
        "broadcastReset",
        "Changing.resubscribe",
        "Changing.brokerRebalance",
    ];
    // Apache's mqadmin has 5 s for its TLS handshake, which a JVM that is still starting may miss.
    let mut scenarios = [&more[..], &classic::SCENARIOS, &["users"]].concat();
    scenarios.retain(|name| *name != "creation");
    classic::run(&class_path, &name_server, &properties, &scenarios).await;
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_classic_java_client_works_across_a_leader_kill() {
    let class_path = classic::install(classic::CURRENT);
    let plan =
        Cluster::of(3).set("transaction.timeout", "1s").set("transaction.check_interval", "2s");
    let cluster = plan.set("transaction.check_max", "1000").start().await;
    let barrier = cluster.scratch.path();
    let scenarios = ["Failover.push", "Failover.orderly", "Failover.transaction", "Failover.retry"];
    let kill = async {
        for scenario in scenarios {
            eventually(scenario, DRAIN, async || {
                let file = barrier.join(scenario.trim_start_matches("Failover."));
                file.exists().then_some(()).ok_or_else(|| "not ready for the kill".to_owned())
            })
            .await;
        }
        cluster.leader().await.0.kill();
        std::fs::write(barrier.join("killed"), "").expect("a file");
    };
    let name_server = cluster.nameservers[0].address.to_string();
    let properties = ["refreshMs=1000", &format!("barrier={}", barrier.display())];
    tokio::join!(classic::run(&class_path, &name_server, &properties, &scenarios), kill);
    cluster.finish().await;
}
