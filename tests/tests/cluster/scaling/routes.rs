//! Topic changes on their way to NameServers and to the directories that watch them.

use futures::{StreamExt, stream};
use gateway_core::transport::Transport;
use gateway_core::{Directory, RemoteDirectory, directory::RemoteDirectoryConfig};
use proto::admin::change_request::Change;
use tests::cluster::CATCH_UP;
use tests::port_mapping::PortMapping;
use tests::{Cluster, eventually, mqadmin};

use super::apply;

fn watch(name_server: String) -> RemoteDirectory {
    RemoteDirectory::start(
        Transport::default(),
        RemoteDirectoryConfig {
            needs_registration: false,
            name_servers: vec![name_server],
            cluster: String::new(),
        },
    )
}

async fn await_route(directory: &RemoteDirectory, topic: &str, exists: bool) {
    eventually("the directory has the change", CATCH_UP, async || {
        let route = directory.topic(&topic.parse().expect("a valid name"));
        (route.is_some() == exists).then_some(()).ok_or(format!("{topic}: {route:?}"))
    })
    .await;
}

/// The relay carries the registrations, two watch streams and the calls of `mqadmin`.
#[tokio::test(flavor = "multi_thread")]
async fn the_bytes_of_a_topic_change_do_not_grow_with_the_number_of_topics() {
    let cluster = Cluster::of(1).lay_out().await;
    let relay = PortMapping::new(cluster.host.free_port(), cluster.nameservers[0].address).await;
    let direct = cluster.nameservers[0].address.to_string();
    let address = relay.address.to_string();
    let mut arguments = cluster.arguments(&cluster.broker_name, cluster.peers());
    *arguments.iter_mut().find(|it| **it == *direct).expect("--namesrv") = address.clone().into();
    cluster.nodes[0].set_arguments(arguments);
    cluster.heal();
    let directory = watch(address.clone());

    let mut medians = Vec::new();
    for numbers in [0..30, 30..300] {
        let names: Vec<_> = numbers.map(|number| format!("{number:x>100}")).collect();
        stream::iter(&names).for_each_concurrent(16, |name| cluster.topic(name, 1)).await;
        for name in &names {
            await_route(&directory, name, true).await;
        }
        let mut costs = Vec::new();
        for _ in 0..5 {
            let before = relay.bytes();
            mqadmin::json(&cluster, &address, "updateTopic -t probe -c DefaultCluster").await;
            await_route(&directory, "probe", true).await;
            apply(&cluster, Change::DeleteTopic("probe".into())).await;
            await_route(&directory, "probe", false).await;
            costs.push(relay.bytes() - before);
        }
        costs.sort_unstable();
        medians.push(costs[2]);
    }
    assert!(medians[1] < 2 * medians[0], "bytes beside 30 and 300 topics: {medians:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_changes_continue_after_a_nameserver_restart_and_a_failover() {
    let cluster = Cluster::of(3).start().await;
    let nameserver = &cluster.nameservers[0];
    cluster.topic("first", 1).await;
    nameserver.kill();
    cluster.topic("second", 1).await;
    nameserver.start();
    let directory = watch(nameserver.address.to_string());
    await_route(&directory, "first", true).await;

    let (leader, before) = cluster.leader().await;
    cluster.topic("third", 1).await;
    leader.kill();
    cluster.leader_after(before.term).await;
    apply(&cluster, Change::DeleteTopic("first".into())).await;
    for (topic, exists) in [("first", false), ("second", true), ("third", true)] {
        await_route(&directory, topic, exists).await;
    }
    leader.start();
    cluster.finish().await;
}
