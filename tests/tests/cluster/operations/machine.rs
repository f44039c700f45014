//! Few file descriptors, bad sectors and dead connections.

use std::time::{Duration, Instant};

use proto::admin::ListGroupsRequest;
use proto::scope::Scope;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tests::cluster::CATCH_UP;
use tests::port_mapping::PortMapping;
use tests::{Cluster, assert_timing, eventually, mqadmin};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::prometheus::{assert_fire, scrape};
use super::{group, send, stored, unreadable_file};

const MIB: usize = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_leave_descriptors_for_the_log() {
    let cluster = Cluster::of(1).set("log.segment_size", "9MiB").lay_out().await;
    let node = &cluster.nodes[0];
    node.process().set_prefix(vec!["prlimit".into(), "--nofile=128:256".into()]);
    cluster.heal();
    cluster.topic("orders", 1).await;
    let rpc = node.rpc();
    let producer = cluster.producer("orders").with_bodies_of(MIB);
    let send_one = async || rpc.send(&[producer.next_message().1], CATCH_UP).await.expect("a send");
    send_one().await;
    let mut idle = Vec::new();
    for port in [node.addresses.client, node.addresses.raft].repeat(250) {
        let connect = tokio::time::timeout(CATCH_UP, TcpStream::connect(port));
        let mut connection = connect.await.expect("it accepts").expect("it listens");
        // A surplus connection may be closed already.
        drop(connection.write_all(b"PRI").await);
        idle.push(connection);
    }
    for _ in 0..50 {
        send_one().await;
    }
    drop(idle);
    assert_eq!(stored(&cluster, "orders").await, [51]);
    node.says(0, "open_files=256").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to mount file systems"]
async fn an_unreadable_page_is_repaired_from_a_peer() {
    let plan = Cluster::of(3).set("log.segment_size", "9MiB").set("raft.scrub_rate", "0");
    let cluster = plan.set("read.mode", "follower").start().await;
    cluster.topic("orders", 1).await;
    let producer = cluster.producer("orders").with_bodies_of(MIB);
    for _ in 0..30 {
        send(&cluster, &producer, 1, |_| {}).await;
    }
    cluster.replicas_agree().await;
    let healthy = scrape(&cluster).await;
    let node = cluster.followers().await.remove(0);
    node.stop().await;
    let name = format!("{:020}.seg", 0);
    let segment = node.directory().join("raft/log").join(&name);
    let _mounted =
        unreadable_file::replace(&segment, 5 * MIB / 2, &cluster.scratch.path().join("fuse"));
    node.start();
    cluster.replicas_agree().await;

    let found =
        mqadmin::json(&cluster, &node.addresses.client.to_string(), "printMsg -t orders -m 6")
            .await;
    assert_eq!(found["messages"].as_array().expect("messages").len(), 6, "more than 4 MiB");
    node.says(0, &format!("read {name}")).await;
    eventually("the segment is replaced", CATCH_UP, async || {
        if segment.is_symlink() { Err("still unreadable".to_owned()) } else { Ok(()) }
    })
    .await;
    assert_fire(&healthy, &scrape(&cluster).await, &[], 1, &["Damage"]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_connection_to_a_nameserver_is_replaced() {
    let cluster = Cluster::of(1).lay_out().await;
    let relay = PortMapping::new(cluster.host.free_port(), cluster.nameservers[0].address).await;
    let address = relay.address.to_string();
    let arguments =
        ["--broker-name", &cluster.broker_name, "--raft-peers", cluster.peers(), "-n", &address];
    let node = &cluster.nodes[0];
    node.set_arguments(arguments.map(Into::into).into());
    cluster.heal();
    cluster.topic("orders", 1).await;
    let logged = node.process().log().len();
    relay.silence();
    let silenced = Instant::now();
    node.says(logged, "registered again").await;
    assert_timing!(silenced.elapsed() < Duration::from_secs(20), "{:?}", silenced.elapsed());
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn more_than_ten_thousand_connections_are_served_when_allowed() {
    const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let limit = getrlimit(Resource::Nofile);
    assert!(limit.maximum >= Some(16_384), "this test needs a hard limit of 16384 open files");
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("setrlimit");
    let cluster = Cluster::of(1).set("limits.connections", "10200").alone().start().await;
    let mut open = Vec::new();
    for number in 0..10_100 {
        let greet = async {
            let mut connection = TcpStream::connect(cluster.nodes[0].addresses.client).await?;
            connection.write_all(PREFACE).await?;
            // The header of the server's SETTINGS frame.
            connection.read_exact(&mut [0; 9]).await?;
            Ok::<_, std::io::Error>(connection)
        };
        let connection = tokio::time::timeout(CATCH_UP, greet).await.expect("a response");
        open.push(connection.unwrap_or_else(|error| panic!("connection {number}: {error}")));
    }
    drop(open);
    cluster.finish().await;
}

/// Creating a group looks it up first, which must not cost more as groups are added.
#[tokio::test(flavor = "multi_thread")]
async fn one_consumer_group_is_looked_up_without_listing_the_others() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 1).await;
    for name in ["audit", "billing", "warehouse"] {
        group(&cluster, name, false, 3).await;
    }
    let scope = Scope { group: "billing".parse().ok(), ..Default::default() };
    let mut request = tonic::Request::new(ListGroupsRequest {});
    scope.write(request.metadata_mut());
    let mut client = cluster.nameservers[0].rpc().admin();
    let response = client.list_groups(request).await.expect("a response").into_inner();
    let names: Vec<&str> = response.groups.iter().map(|found| found.group.as_str()).collect();
    assert_eq!(names, ["billing"], "{response:?}");
    cluster.finish().await;
}
