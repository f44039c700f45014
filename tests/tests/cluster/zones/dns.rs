//! Host names behind a slow or absent resolver, in a network and mount namespace of the test's own.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use jepsen::db::arguments;
use raftmq_client::{ClientConfig, Message};
use tests::network::on_loopback_only;
use tests::{Cluster, Producer, mqadmin, scaled, throughout};
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::{TOPIC, admin, advertise, start, start_with_topic};

/// Resolves every name to the cluster's address after `delay`, until the result is dropped.
async fn resolver(cluster: &Cluster, delay: Duration) -> JoinSet<()> {
    let resolv = "nameserver 127.0.0.1\noptions timeout:10 attempts:1\n";
    for (name, text) in [("resolv.conf", resolv), ("nsswitch.conf", "hosts: files dns\n")] {
        let file = cluster.scratch.path().join(name);
        std::fs::write(&file, text).unwrap();
        jepsen::net::run("mount", &format!("--bind {} /etc/{name}", file.display())).unwrap();
    }
    let IpAddr::V4(ip) = cluster.host.ip() else { panic!("not IPv4") };
    let socket = Arc::new(UdpSocket::bind("127.0.0.1:53").await.unwrap());
    JoinSet::from_iter([async move {
        let mut query = [0; 512];
        let mut responses = JoinSet::new();
        while let Ok((len, from)) = socket.recv_from(&mut query).await {
            let mut response = query[..len].to_vec();
            let socket = Arc::clone(&socket);
            response[2..4].copy_from_slice(&[0x81, 0x80]);
            // A query of type A gets one record.
            if response.ends_with(&[0, 1, 0, 1]) {
                response[7] = 1;
                response.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
                response.extend(ip.octets());
            }
            responses.spawn(async move {
                tokio::time::sleep(delay).await;
                socket.send_to(&response, from).await
            });
        }
    }])
}

/// A different name for each port.
fn name(address: SocketAddr) -> String {
    format!("host-{0}.raftmq.test:{0}", address.port())
}

#[test]
fn servers_and_clients_work_with_slow_dns_and_continue_without_it() {
    let test = "zones::dns::servers_and_clients_work_with_slow_dns_and_continue_without_it";
    on_loopback_only(test, async {
        let cluster = Cluster::of(3).lay_out().await;
        let dns = resolver(&cluster, Duration::from_millis(scaled(3500, 5000))).await;
        let nameserver = &cluster.nameservers[0];
        let nodes = &cluster.nodes;
        let peers = nodes.iter().map(|node| format!("{}={}", node.id, name(node.addresses.raft)));
        let peers = peers.collect::<Vec<_>>().join(",");
        let secret = arguments::write_secret(cluster.scratch.path()).unwrap();
        for node in nodes {
            let mut all = cluster.arguments("broker-a", &peers);
            let flag = all.iter().position(|it| it == "--namesrv").unwrap();
            all[flag + 1] = name(nameserver.address).into();
            all.extend(arguments::settings(&[("raft_listen", node.addresses.raft)]));
            all.extend(arguments::settings(&[("raft_secret_file", secret.display())]));
            advertise(node, &name(node.addresses.client), all);
        }
        start_with_topic(&cluster).await;
        cluster.topic("sdk", 1).await;

        nodes[2].restart();
        let endpoint = name(nameserver.address);
        let sdk = raftmq_client::Producer::builder(ClientConfig::new(&endpoint).unwrap());
        let listing = mqadmin::json(&cluster, &endpoint, "topicList");
        let ((), sdk, _) = tokio::join!(start(&cluster), sdk.topic("sdk").build(), listing);
        let sdk = sdk.unwrap();
        sdk.send(Message::new("sdk", "slow")).await.unwrap();

        // Node 2 has never led, so its connections are new, as are those to it.
        drop(dns);
        admin(&cluster, "transferLeader -b broker-a -i 2").await;
        nodes[0].kill();
        for at in [nameserver.address, nodes[2].addresses.client] {
            assert_eq!(Producer::new(&[at], TOPIC, &cluster.ledger).send(5, 1).await, 5);
        }
        sdk.send(Message::new("sdk", "absent")).await.unwrap();
        sdk.close().await;
        nodes[0].start();
        throughout(
            "a node that starts without DNS is not ready",
            Duration::from_secs(3),
            async || {
                if nodes[0].is_ready().await { Err("it is ready".to_owned()) } else { Ok(()) }
            },
        )
        .await;
        cluster.finish_with_everything_received(TOPIC, &["billing"]).await;
    });
}
