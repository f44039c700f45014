//! Priorities, lite topics and namespaces through the Java and Go gRPC clients, against RaftMQ and
//! Apache RocketMQ.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use proto::v2::MessageType;
use tests::official::{self, Language};
use tests::process::run_to_end;
use tests::rocketmq::{self, RocketMq};
use tests::scratch::Scratch;
use tests::{Cluster, classic, mqadmin};

use crate::outcomes::{assert_listed, parse};

/// Every outcome, with a reason where the servers differ.
const EXPECTED: &str = "tests/tests/large_clients/grpc_outcomes.txt";
const GO_TIMEOUT: Duration = Duration::from_secs(200);
const QUEUES: u32 = 4;
const TOPICS: [(&str, MessageType); 5] = [
    ("priority", MessageType::Priority),
    ("lite", MessageType::Lite),
    ("fifo", MessageType::Fifo),
    ("normal", MessageType::Normal),
    ("a%normal", MessageType::Normal),
];
/// The same commands for both servers' mqadmin.
const GROUPS: [&str; 4] = [
    "updateSubGroup -g plain",
    "updateSubGroup -g ordered -o true",
    "updateSubGroup -g shared -o true --attributes +lite.bind.topic=lite",
    "updateSubGroup -g exclusive -o true --attributes \
     +lite.bind.topic=lite,+lite.sub.model=Exclusive,+lite.sub.client.quota=2",
];

/// Runs the Java scenarios, then those in Go.
async fn observe(endpoints: &str, hosts: &str) -> BTreeMap<String, String> {
    let class_path = official::java_class_path();
    let java = classic::java(&class_path, &[], &[hosts], &["Scenarios", endpoints]).await;
    let program = Language::Go.installed().join("client");
    let scratch = Scratch::new();
    // The library logs below its home directory.
    let home = format!("HOME={}", scratch.path().display());
    let program = program.to_string_lossy();
    let arguments = [home.as_str(), &*program, "scenarios", "--endpoints", endpoints];
    let (_, go) = run_to_end(Path::new("env"), &arguments, scratch.path(), GO_TIMEOUT).await;
    parse(&format!("{java}\n{go}"))
}

#[test]
fn grpc_clients_see_only_the_known_differences_from_rocketmq() {
    let jars = rocketmq::install();
    for language in official::LARGE {
        language.installed();
    }
    let name = "grpc_differential::grpc_clients_see_only_the_known_differences_from_rocketmq";
    tests::network::on_loopback_only(name, async {
        let server = RocketMq::start_with_lite_topics(jars).await;
        for (topic, accepts) in TOPICS {
            server.topic(topic, QUEUES, accepts).await;
        }
        for command in GROUPS {
            server.mqadmin(command).await;
        }
        let hosts = server.hosts_property();
        let theirs = observe(rocketmq::PROXY, &hosts).await;

        let cluster = Cluster::of(3).start().await;
        let access_point = cluster.nameservers[0].address.to_string();
        for (topic, accepts) in TOPICS {
            cluster.topic_of(topic, QUEUES, accepts).await;
        }
        for command in GROUPS {
            mqadmin::json(&cluster, &access_point, command).await;
        }
        let ours = observe(&access_point, &hosts).await;
        cluster.finish().await;

        let line = |name: &String| {
            let [ours, theirs] =
                [&ours, &theirs].map(|it| it.get(name).map_or("-", String::as_str));
            if ours == theirs {
                format!("{name} | {ours}")
            } else {
                format!("{name} | {ours} | {theirs}")
            }
        };
        let found: BTreeSet<String> = ours.keys().chain(theirs.keys()).map(line).collect();
        assert_listed(EXPECTED, &found);
    });
}
