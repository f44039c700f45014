//! A running build can be identified, and differences between replicas are reported.

use std::net::SocketAddr;
use std::process::Command;

use proto::admin::{DescribeReplicasRequest, ReplicaComparison, admin_client::AdminClient};
use raftmq_client::Credentials;
use serde_json::{Value, json};
use tests::binaries::{LEVEL, program};
use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::rpc::Rpc;
use tests::security::Secured;
use tests::{Cluster, eventually, http};

use super::prometheus::{assert_fire, scrape};
use super::{admin, assert_contains, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The commit in the output of `--version`.
fn commit_of(name: &str) -> String {
    let output = Command::new(program(name)).arg("--version").output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    let commit = text
        .strip_prefix(&format!("{name} {VERSION} (commit "))
        .and_then(|rest| rest.strip_suffix(&format!(", feature level {LEVEL})\n")));
    commit.unwrap_or_else(|| panic!("{text}")).to_owned()
}

async fn await_metric(node: &Node, name: &str, expected: u8) {
    eventually(name, CATCH_UP, async || match node.metric(name).await {
        Ok(value) if value == f64::from(expected) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

pub(super) async fn await_list(cluster: &Cluster, part: &str) -> String {
    eventually(part, CATCH_UP, async || match run(cluster, "clusterList").await {
        (0, list) if list.contains(part) => Ok(list),
        (_, output) => Err(output),
    })
    .await
}

pub(super) async fn overview(node: &Node) -> String {
    node.says(0, "console at ").await;
    let log = node.process().log();
    let url = log.rsplit_once("console at http://").and_then(|(_, rest)| rest.split_once('/'));
    let address = url.expect("a URL").0.parse().expect("an address");
    http::get_async(address, "/").await.expect("the overview")
}

async fn restart_with(node: &Node, settings: &[&str]) {
    assert!(node.stop().await.success());
    node.process().set_extra(settings.iter().map(|it| format!("--set={it}").into()).collect());
    node.start();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_program_and_endpoint_names_the_build() {
    let commit = commit_of("broker");
    for name in ["namesrv", "mqadmin", "mqbench"] {
        assert_eq!(commit_of(name), commit, "{name}");
    }
    let cluster = Cluster::of(1).set("console", "127.0.0.1:0").start().await;
    let node = &cluster.nodes[0];
    let nameserver = &cluster.nameservers[0];
    let build = json!({ "version": VERSION, "commit": commit, "feature_level": LEVEL });
    let servers = [
        (node.process().log(), node.addresses.metrics),
        (nameserver.process().log(), nameserver.metrics),
    ];
    for (log, address) in servers {
        let first = log.lines().find(|line| line.contains("INFO") || line.contains("WARN"));
        let fields = format!("version={VERSION} commit={commit} feature_level={LEVEL}");
        assert_contains(first.expect("a line"), &[&fields]);
        let status = http::get_async(address, "/status").await.expect("a status");
        assert_eq!(serde_json::from_str::<Value>(&status).expect("JSON")["build"], build);
        let metrics = http::get_async(address, "/metrics").await.expect("metrics");
        let info = metrics.lines().find(|line| line.starts_with("raftmq_build_info{"));
        let labels =
            format!(r#"version="{VERSION}",commit="{commit}",feature_level="{LEVEL}"}} 1"#);
        assert_contains(info.expect("the metric"), &[&labels]);
    }
    await_list(&cluster, &commit).await;
    let member = &admin(&cluster, "clusterList").await["brokers"][0]["members"][0];
    for key in ["version", "commit", "feature_level"] {
        assert_eq!(member[key], build[key], "{member}");
    }
    assert_contains(&overview(node).await, &[&format!("{VERSION} · {commit} · level {LEVEL}")]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_setting_that_differs_is_reported_until_it_is_corrected() {
    const DIFFERING: &str = "raftmq_replica_settings_differing";
    let cluster = Cluster::of(3).set("console", "127.0.0.1:0").start().await;
    let first = &cluster.nodes[0];
    let third = &cluster.nodes[2];
    await_metric(first, "raftmq_replica_builds", 1).await;
    let healthy = scrape(&cluster).await;

    // The first is the default in another notation, and the second may differ.
    let harmless = ["remoting.max_message_size=4194304", "limits.clients=77"];
    // The second is the default too, but setting it lowers the limit of classic producers.
    let differing = ["remoting.max_pull_messages=64", "max_delay=1day"];
    restart_with(third, &[harmless, differing].concat()).await;
    let finding = r#"remoting.max_pull_messages differs: "1024" on nodes 1, 2; "64" on node 3"#;
    let list = await_list(&cluster, finding).await;
    assert_eq!(list.matches("warning: broker-a: ").count(), 2, "{list}");
    let page = overview(first).await;
    assert_contains(&page, &["differ in remoting.max_pull_messages", "64 on node 3"]);
    for node in &cluster.nodes {
        await_metric(node, DIFFERING, 2).await;
        node.says(0, finding).await;
    }
    assert_fire(&healthy, &scrape(&cluster).await, &[], 61, &["ReplicasDiffer"]);

    // A replicated value is in effect on all of them.
    admin(&cluster, "updateBrokerConfig -b broker-a -k max_delay -v 2h").await;
    let values =
        json!([{ "value": "1024", "node_ids": [1, 2] }, { "value": "64", "node_ids": [3] }]);
    let expected = json!([{ "setting": "remoting.max_pull_messages", "values": values }]);
    eventually("one difference is left", CATCH_UP, async || {
        let list = admin(&cluster, "clusterList").await;
        if list["brokers"][0]["differences"] == expected { Ok(()) } else { Err(list.to_string()) }
    })
    .await;

    restart_with(third, &[]).await;
    first.says(0, "the replicas no longer differ").await;
    await_metric(first, DIFFERING, 0).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_build_is_reported_without_a_quorum_and_a_paused_node_is_unknown() {
    let cluster = Cluster::of(3).set("console", "127.0.0.1:0").lay_out().await;
    let [first, second, third] = &cluster.nodes[..] else { unreachable!() };
    third.process().set_extra(vec!["--set".into(), format!("fault.level={}", LEVEL + 1).into()]);
    cluster.heal();
    let newer = format!("feature level {}) on node 3", LEVEL + 1);
    assert_contains(&await_list(&cluster, &newer).await, &["warning: broker-a: the build differs"]);
    for node in [first, third] {
        await_metric(node, "raftmq_replica_builds", 2).await;
    }
    assert_contains(&overview(first).await, &["run different builds"]);

    second.pause();
    let list = await_list(&cluster, "the settings of node 2 were not compared").await;
    assert_contains(&list, &["no response within 1s", &newer]);
    await_metric(first, "raftmq_replicas_not_compared", 1).await;

    third.kill();
    await_metric(first, "raftmq_replicas_not_compared", 2).await;
    assert_eq!(first.metric("raftmq_replica_builds").await.ok(), Some(2.0), "it may still differ");
    await_list(&cluster, "the settings of node 3 were not compared").await;
    let group = &admin(&cluster, "clusterList").await["brokers"][0];
    let versions = [0, 1, 2].map(|index| group["members"][index]["version"].as_str());
    assert_eq!(versions, [Some(VERSION), None, None]);
    cluster.heal();
    cluster.finish().await;
}

async fn describe(address: SocketAddr, user: &Credentials) -> Result<ReplicaComparison, String> {
    let channel = Rpc::new(address).signing(Some(user.clone())).signed_channel();
    let mut client = AdminClient::new(channel);
    let response = client.describe_replicas(DescribeReplicasRequest::default()).await;
    let group = response.map_err(|status| status.to_string())?.into_inner().groups.pop();
    let group = group.ok_or("no broker group")?;
    let known = group.replicas.iter().filter(|it| it.build.is_some()).count();
    if known == 3 { Ok(group) } else { Err(format!("{group:?}")) }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_user_sees_the_builds_and_nobody_gets_a_secret() {
    let secured = Secured::start(Cluster::of(3), &[]).await;
    let cluster = &secured.cluster;
    let tenant = secured.user("tenant", &["Topic:orders"]).await;
    let node = &cluster.nodes[2];
    assert!(node.stop().await.success());
    node.process().set_extra(secured.settings("enforce", &["raft.auto_replace=true"]));
    node.start();
    let read = |name| std::fs::read_to_string(secured.file(name)).expect("a file");
    let cluster_secret = read("cluster.secret");
    let admin_file = read("admin.yml");
    let admin_key =
        admin_file.lines().find_map(|line| line.strip_prefix("secretKey:")).expect("a key");
    for address in cluster.access_points() {
        let as_user = async |user| {
            eventually("all replicas respond", CATCH_UP, async || describe(address, user).await)
                .await
        };
        let all = as_user(&secured.admin).await;
        let settings: Vec<_> = all.differences.iter().map(|it| it.setting.as_str()).collect();
        assert_eq!(settings, ["raft.auto_replace"]);
        let text = format!("{all:?}");
        for secret in [cluster_secret.trim(), admin_key.trim_matches([' ', '"', '\''])] {
            assert!(!text.contains(secret), "{text}");
        }

        let builds = as_user(&tenant).await;
        assert_eq!(builds.differences, []);
        for replica in builds.replicas {
            assert!(replica.settings.is_empty() && replica.problem.contains("Get on the cluster"));
        }
    }
    await_metric(node, "raftmq_replica_settings_differing", 1).await;
}
