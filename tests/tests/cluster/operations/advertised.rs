//! A broker that advertises a wrong address stays ready, and is reported.

use std::net::SocketAddr;

use jepsen::db::arguments;
use serde_json::Value;
use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::{Cluster, eventually, mqadmin};

use super::builds::{await_list, overview};
use super::{admin, assert_contains, run};

const OWN_WARNING: &str = "this broker is not reached at its advertised address from";

async fn restart_advertising(cluster: &Cluster, node: &Node, address: SocketAddr) {
    assert!(node.stop().await.success());
    let at = node.addresses;
    let mut own = arguments::replica(node.id, at.client, at.metrics, node.directory());
    let flag = own.iter().position(|flag| flag == "--advertise").expect("it is always given");
    own[flag + 1] = address.to_string().into();
    let shared = cluster.arguments(&cluster.broker_name, cluster.peers());
    node.process().set_arguments([own, shared].concat());
    node.start();
}

async fn unreached(cluster: &Cluster) -> Vec<Value> {
    let list = admin(cluster, "clusterList").await;
    let members = list["brokers"][0]["members"].as_array().expect("a list").iter();
    members.map(|member| member["unreached"]["address"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_advertised_address_is_reported_but_a_stopped_broker_is_not() {
    let cluster = Cluster::of(3).set("console", "127.0.0.1:0").start().await;
    let first = &cluster.nodes[0];
    let third = &cluster.nodes[2];
    let wrong = cluster.host.free_port();
    restart_advertising(&cluster, third, wrong).await;

    await_list(&cluster, "from node 1: cannot connect").await;
    let list = await_list(&cluster, "from node 2: cannot connect").await;
    let finding = format!("nobody has reached node 3 at its advertised address {wrong}");
    assert_contains(&list, &[&finding, "from the access point: cannot connect"]);
    assert_eq!(unreached(&cluster).await, [Value::Null, Value::Null, wrong.to_string().into()]);
    third.says(0, &format!("{OWN_WARNING} nodes")).await;
    first.says(0, "this node does not reach its advertised address").await;
    assert!(third.is_ready().await);

    // The node's connection to itself does not count as reaching that address.
    let finding =
        format!("Nobody has reached node 3 of broker-a at its advertised address {wrong}");
    for node in [first, third] {
        let page = overview(node).await;
        assert_contains(&page, &[&finding]);
        assert!(!page.contains("is missing a replica"), "{page}");
    }

    third.kill();
    eventually("a stopped node is not reported", CATCH_UP, async || {
        let (_, list) = run(&cluster, "clusterList").await;
        if list.contains("advertised") { Err(list) } else { Ok(()) }
    })
    .await;
    let before = third.process().log().len();
    third.start();
    third.says(before, "serving").await;
    restart_advertising(&cluster, third, third.addresses.client).await;
    cluster.replicas_agree().await;
    assert_eq!(unreached(&cluster).await, [Value::Null, Value::Null, Value::Null]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_broker_reports_only_what_it_has_tried() {
    let cluster = Cluster::of(1).start().await;
    let node = &cluster.nodes[0];
    let wrong = cluster.host.free_port();
    restart_advertising(&cluster, node, wrong).await;

    node.says(0, &format!("{OWN_WARNING} node 1")).await;
    assert!(node.is_ready().await);
    await_list(&cluster, &format!("nobody has reached node 1 at its advertised address {wrong}"))
        .await;

    let through = node.addresses.client.to_string();
    let (_, list) = mqadmin::run(&cluster, &through, "clusterList", mqadmin::TIMEOUT).await;
    assert_contains(&list, &["behind NAT, that address can still be right"]);
    assert!(!list.contains("warning"), "{list}");
    cluster.finish().await;
}
