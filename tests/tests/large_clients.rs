//! Official clients whose toolchains are large: Java and Go, which encrypt without verification
//! by default. `make test-clients` runs them.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]
#![allow(clippy::print_stderr, reason = "tests print their measurements")]

#[path = "cluster/conformance/scenarios/mod.rs"]
mod scenarios;

#[path = "cluster/sdk_features/features/mod.rs"]
mod features;

#[path = "cluster/security/official.rs"]
mod signing;

#[path = "large_clients/differential/mod.rs"]
mod differential;

#[path = "large_clients/exporter.rs"]
mod exporter;

#[path = "large_clients/grpc_differential.rs"]
mod grpc_differential;

#[path = "large_clients/outcomes.rs"]
mod outcomes;

#[path = "large_clients/remoting.rs"]
mod remoting;

#[path = "large_clients/wire/mod.rs"]
mod wire;

#[path = "large_clients/streams.rs"]
mod streams;

use std::time::Duration;

use jepsen::History;
use proto::v2::MessageType;
use tests::official::{LARGE, Language, Official};
use tests::{Cluster, classic, mqadmin};

const TIMEOUT: Duration = Duration::from_secs(90);
const COUNT: usize = 60;

/// Sends, receives with every consumer type of the library, and continues after a leader kill.
async fn works(language: Language) {
    let cluster = Cluster::of(3).nameservers(2).start().await;
    cluster.topic("orders", 4).await;
    let access_point = cluster.nameservers[0].address.to_string();
    let name = language.name();
    let start = |mode: &str, options: &[(&str, &str)]| {
        let mut all = vec![("endpoints", access_point.as_str()), ("topic", "orders")];
        all.extend(options);
        Official::start(language, mode, cluster.scratch.path(), &all, &[], None)
    };

    let count = COUNT.to_string();
    let mut producer = start("produce", &[("prefix", name), ("count", &count)]);
    producer.done(TIMEOUT).await;
    assert_eq!(producer.of("failed").len(), 0, "{:?}", producer.of("failed"));
    let mut history = History::default();
    producer.enter(&mut history, "", &[name]);
    let mut groups = vec!["simple"];
    if language.has_push_consumer() {
        groups.push("push");
    }
    for mode in &groups {
        let mut consumer = start(mode, &[("group", mode), ("count", &count)]);
        consumer.done(TIMEOUT).await;
        consumer.enter(&mut history, mode, &[name]);
    }
    let verdict = jepsen::check(&history, &groups);
    assert!(verdict.holds(), "{verdict}");
    assert_eq!(verdict.acknowledged, COUNT as u64);

    let mut producer = start("produce", &[("prefix", name), ("interval-ms", "10")]);
    producer.has("sent", 100, TIMEOUT).await;
    let (leader, status) = cluster.leader().await;
    let at = producer.of("sent").len();
    leader.kill();
    producer.has("sent", at + 100, TIMEOUT).await;
    cluster.leader_after(status.term).await;
    eprintln!(
        "{name}: {verdict}; write gap at the leader kill {} ms, {} failed",
        producer.write_gap_ms(),
        producer.of("failed").len()
    );
    assert_eq!(producer.of("failed").len(), 0, "{:?}", producer.of("failed"));
    leader.start();
    drop(producer);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_java_client_works() {
    works(Language::Java).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_go_client_works() {
    works(Language::Go).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grpc_spring_starter_works() {
    let class_path = classic::install_grpc_spring();
    let cluster = Cluster::of(3).start().await;
    let access_point = cluster.nameservers[0].address.to_string();
    cluster.topic("normal", 2).await;
    cluster.topic_of("fifo", 2, MessageType::Fifo).await;
    cluster.topic_of("delay", 2, MessageType::Delay).await;
    mqadmin::json(&cluster, &access_point, "updateSubGroup -g fifo -o true").await;
    let properties: [&str; 3] = [
        &format!("rocketmq.producer.endpoints={access_point}"),
        &format!("rocketmq.push-consumer.endpoints={access_point}"),
        // A JVM that is starting on a busy machine can need more than the default 3 s.
        "rocketmq.producer.request-timeout=20",
    ];
    let output = classic::java(&class_path, &[], &properties, &["raftmq.Application"]).await;
    classic::assert_passed(&output, &["spring"]);
    cluster.finish().await;
}

/// The scenarios of `conformance`, through these libraries.
#[tokio::test(flavor = "multi_thread")]
async fn every_large_library_passes_the_scenarios() {
    scenarios::run(&LARGE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_clients_sign_and_are_refused_without_permission() {
    signing::sign_and_are_refused(&LARGE).await;
}

#[test]
fn the_sdk_and_mqbench_work_with_apache_rocketmq() {
    use tests::rocketmq::{self, PROXY, RocketMq};
    let jars = rocketmq::install();
    tests::network::on_loopback_only("the_sdk_and_mqbench_work_with_apache_rocketmq", async {
        let server = RocketMq::start(jars).await;
        let env = features::TestEnv {
            server: features::Server::Apache(&server),
            round: "apache",
            half_way: None,
        };
        futures::future::join_all(features::features(&env)).await;

        server.group("mqbench").await;
        server.topic("bench", 2, MessageType::Normal).await;
        let mqbench = tests::binaries::program("mqbench");
        let scratch = tests::scratch::Scratch::new();
        for load in ["produce --batch 8 --in-flight 4", "consume"] {
            let line = format!(
                "{load} --endpoint {PROXY} --topic bench --warm-up 0s --duration 3s --json"
            );
            let arguments: Vec<&str> = line.split(' ').collect();
            let (status, output) =
                tests::process::run_to_end(&mqbench, &arguments, scratch.path(), TIMEOUT).await;
            assert!(status.success(), "{line}: {output}");
            let report: serde_json::Value = serde_json::from_str(&output).expect("JSON");
            assert!(report["figures"][0]["messages"].as_u64() > Some(0), "{line}: {output}");
        }
    });
}
