//! NameServers are added and replaced while the brokers run.

use std::fs;
use std::path::PathBuf;

use jepsen::db::arguments;
use rustix::process::{Pid, Signal, kill_process};
use tests::cluster::CATCH_UP;
use tests::nameserver::NameServer;
use tests::node::Node;
use tests::{Cluster, eventually, mqadmin};

use super::assert_contains;

/// Starts a NameServer that no broker lists.
async fn new_name_server(cluster: &Cluster, number: usize) -> NameServer {
    let log = cluster.scratch.path().join(format!("namesrv-{number}.log"));
    let server = NameServer::new(number, cluster.host.free_port(), cluster.host.free_port(), log);
    server.start();
    eventually("the NameServer runs", CATCH_UP, async || {
        server.status().await.map_err(|error| format!("{error:#}"))
    })
    .await;
    server
}

async fn await_registered(server: &NameServer, nodes: u8) {
    eventually(&format!("{nodes} nodes are registered"), CATCH_UP, async || {
        match server.metric("raftmq_namesrv_nodes").await {
            Ok(count) if count == f64::from(nodes) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

async fn run_at(cluster: &Cluster, node: &Node, line: &str) -> (i32, String) {
    mqadmin::run(cluster, &node.addresses.client.to_string(), line, mqadmin::TIMEOUT).await
}

async fn await_exit_code(cluster: &Cluster, node: &Node, line: &str, expected: i32) -> String {
    eventually(line, CATCH_UP, async || match run_at(cluster, node, line).await {
        (code, output) if code == expected => Ok(output),
        (code, output) => Err(format!("{code}: {output}")),
    })
    .await
}

/// The value and the origin of `namesrv` on each node of broker-a.
async fn lists(cluster: &Cluster) -> Vec<(String, String)> {
    let through = cluster.nodes[0].addresses.client.to_string();
    let shown =
        mqadmin::json(cluster, &through, "getBrokerConfig -b broker-a -k namesrvAddr").await;
    let nodes = shown["nodes"].as_array().expect("a list").iter();
    let text = |value: &serde_json::Value| value.as_str().expect("a text").to_owned();
    nodes
        .map(|node| (text(&node["settings"][0]["value"]), text(&node["settings"][0]["origin"])))
        .collect()
}

/// Restarts a node with its NameServers in a file, and returns the file's path.
async fn restart_with_file(cluster: &Cluster, node: &Node, name_server: &NameServer) -> PathBuf {
    let file = cluster.scratch.path().join(format!("broker-{}.toml", node.id));
    fs::write(&file, format!("namesrv = '{}'", name_server.address)).expect("a file");
    assert!(node.stop().await.success());

    let group = arguments::group(&cluster.broker_name, &[]);
    let disk = arguments::settings(&[("log.disk_high", 100), ("log.disk_full", 100)]);
    let config = vec!["--config".into(), file.clone().into()];
    node.set_arguments([group, arguments::bootstrap(cluster.peers()), disk, config].concat());
    let before = node.process().log().len();
    node.start();
    node.says(before, "serving").await;
    file
}

/// Sends SIGHUP, and waits until the node has logged `text`.
async fn reload(node: &Node, text: &str) {
    let before = node.process().log().len();
    let pid = node.process().pid().expect("it runs");
    kill_process(Pid::from_raw(pid.cast_signed()).expect("a pid"), Signal::HUP).expect("a signal");
    node.says(before, text).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_replaces_the_name_server_of_every_replica() {
    let cluster = Cluster::of(3).groups(2).start().await;
    let old = &cluster.nameservers[0];
    let new = new_name_server(&cluster, 1).await;
    let node = &cluster.nodes[0];
    await_exit_code(&cluster, node, "updateTopic -b broker-b -t gone", 0).await;
    await_exit_code(&cluster, node, "topicRoute -t gone", 0).await;

    // A replica that is down takes the list when it returns.
    let absent = &cluster.followers().await.pop().expect("a follower");
    absent.kill();
    let node = &cluster.leader().await.0;
    let change = "updateBrokerConfig -k namesrvAddr -v";
    await_exit_code(&cluster, node, &format!("{change} {};{}", old.address, new.address), 0).await;
    await_registered(&new, 5).await;
    await_exit_code(&cluster, node, &format!("{change} {}", new.address), 0).await;
    absent.start();
    await_registered(&new, 6).await;
    await_registered(old, 0).await;
    assert_eq!(lists(&cluster).await, vec![(new.address.to_string(), "replicated".to_owned()); 3]);

    // The old NameServer still has the deleted topic, and lacks the new one.
    await_exit_code(&cluster, node, "deleteTopic -t gone --yes", 0).await;
    await_exit_code(&cluster, node, "updateTopic -b broker-b -t fresh", 0).await;
    await_exit_code(&cluster, node, "sendMessage -t fresh -p one", 0).await;
    await_exit_code(&cluster, node, "topicRoute -t gone", 1).await;

    // A NameServer that was removed accepts the same processes again.
    await_exit_code(&cluster, node, "updateBrokerConfig -k namesrvAddr --own", 0).await;
    await_registered(old, 6).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mistyped_or_empty_list_is_refused_and_a_good_one_survives_a_restart() {
    let cluster = Cluster::of(1).start().await;
    let node = &cluster.nodes[0];
    let old = &cluster.nameservers[0];
    let before = lists(&cluster).await;
    let change = async |value: &str| {
        run_at(&cluster, node, &format!("updateBrokerConfig -k namesrvAddr -v {value}")).await
    };

    let unused = cluster.host.free_port();
    for (value, reason) in [
        (";".to_owned(), "the list is empty".to_owned()),
        ("localhost".to_owned(), "localhost".to_owned()),
        (format!("{};{unused}", old.address), format!("no RaftMQ NameServer at {unused}")),
        (node.addresses.client.to_string(), "another kind of server".to_owned()),
    ] {
        let (code, output) = change(&value).await;
        assert_eq!(code, 1, "{value}: {output}");
        assert_contains(&output, &[&reason]);
    }
    assert_eq!(lists(&cluster).await, before);

    // The only NameServer is lost for good.
    old.kill();
    let new = new_name_server(&cluster, 1).await;
    assert_eq!(change(&new.address.to_string()).await.0, 0);
    await_registered(&new, 1).await;
    let (code, output) = run_at(&cluster, node, "updateBrokerConfig -k namesrv --own").await;
    assert!(code == 1 && output.contains(&old.address.to_string()), "{code}: {output}");

    assert!(node.stop().await.success());
    await_registered(&new, 0).await;
    node.start();
    await_registered(&new, 1).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_reads_the_name_servers_from_the_file() {
    let cluster = Cluster::of(1).start().await;
    let node = &cluster.nodes[0];
    let old = cluster.nameservers[0].address;
    let new = new_name_server(&cluster, 1).await;
    let file = restart_with_file(&cluster, node, &cluster.nameservers[0]).await;
    let write = |list: &str| fs::write(&file, format!("namesrv = '{list}'")).expect("a file");
    let listed = |list: &str| [(list.to_owned(), file.display().to_string())];

    for mistake in ["", "localhost", "'", &cluster.host.free_port().to_string()] {
        write(mistake);
        reload(node, "failed to reload namesrv").await;
    }
    assert_eq!(lists(&cluster).await, listed(&old.to_string()));

    let both = format!("{old},{}", new.address);
    write(&both);
    reload(node, "namesrv reloaded").await;
    await_registered(&new, 1).await;
    assert_eq!(lists(&cluster).await, listed(&both));

    // A reload does not claim a change that the command's value hides.
    let change = format!("updateBrokerConfig -k namesrv -v {}", new.address);
    await_exit_code(&cluster, node, &change, 0).await;
    write(&old.to_string());
    reload(node, "updateBrokerConfig has set it").await;

    write(&new.address.to_string());
    reload(node, "namesrv reloaded").await;
    await_exit_code(&cluster, node, "updateBrokerConfig -k namesrv --own", 0).await;
    assert_eq!(lists(&cluster).await, listed(&new.address.to_string()));
    cluster.finish().await;
}

/// As a standby has, or a broker group that is restored for a drill.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_with_other_name_servers_keeps_them() {
    let cluster = Cluster::of(3).start().await;
    let added = new_name_server(&cluster, 1).await;
    let other = new_name_server(&cluster, 2).await;
    let apart = &cluster.followers().await.pop().expect("a follower");
    restart_with_file(&cluster, apart, &other).await;

    let list = format!("{},{}", cluster.nameservers[0].address, added.address);
    let change = format!("updateBrokerConfig -k namesrv -v {list}");
    await_exit_code(&cluster, &cluster.leader().await.0, &change, 0).await;
    await_registered(&added, 2).await;
    apart.says(0, "settings changed at run time").await;

    let mut values: Vec<String> = lists(&cluster).await.into_iter().map(|list| list.0).collect();
    values.retain(|value| *value != list);
    assert_eq!(values, [other.address.to_string()]);

    let (_, output) =
        run_at(&cluster, &cluster.leader().await.0, "updateBrokerConfig -k namesrv --own").await;
    assert_contains(&output, &["different NameServers", &format!("has {}", other.address)]);
    cluster.finish().await;
}
