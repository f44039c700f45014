//! Routes and connection listings of classic clients.

use std::net::SocketAddr;

use proto::remoting::Frame;
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::{DRAIN, ELECTION};
use tests::{Cluster, eventually, mqadmin};

use super::{TOPIC, body, heartbeat, open_served, send};

async fn until_route(at: SocketAddr, part: &str, expected: &Value) {
    eventually("the route is as expected", ELECTION, async || {
        let route = Connection::open(at).await.call(Frame::new(105).with("topic", TOPIC)).await;
        let found = route.code == 0 && body(&route).pointer(part) == Some(expected);
        if found { Ok(()) } else { Err(format!("{route:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn id_0_is_the_leader_or_the_access_point() {
    const ADDRESSES: &str = "/brokerDatas/0/brokerAddrs";
    // Brokers get this setting, and the NameServer has the default.
    let cluster = Cluster::of(3).set("remoting.route", "access-point").start().await;
    cluster.topic(TOPIC, 1).await;
    let (leader, _) = cluster.leader().await;
    let mut expected = json!({ "0": leader.addresses.client.to_string() });
    for follower in cluster.followers().await {
        let address = follower.addresses.client;
        expected[follower.id.to_string()] = address.to_string().into();
        until_route(address, ADDRESSES, &json!({ "0": address.to_string() })).await;
    }
    until_route(cluster.nameservers[0].address, ADDRESSES, &expected).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn id_0_is_the_address_that_the_group_advertises() {
    // Nothing connects to it.
    const BALANCER: &str = "127.0.0.1:10911";
    let cluster = Cluster::of(3).set("remoting.advertise", BALANCER).start().await;
    cluster.topic(TOPIC, 1).await;
    let followers = cluster.followers().await;
    let mut expected = json!({ "0": BALANCER });
    for follower in &followers {
        expected[follower.id.to_string()] = follower.addresses.client.to_string().into();
    }
    for at in cluster.access_points() {
        until_route(at, "/brokerDatas/0/brokerAddrs", &expected).await;
    }
    let mut client = open_served(followers[0].addresses.client).await;
    let sent = client.ok(send(TOPIC, "x")).await;
    assert!(sent.field("msgId").is_some_and(|id| id.starts_with("7F00000100002A9F")), "{sent:?}");
    cluster.finish().await;
}

/// A balancer's port that prefers this node. Nothing connects to it.
fn preferring(node_id: u64) -> String {
    format!("127.0.0.1:109{}1", node_id + 1)
}

async fn steered_cluster() -> Cluster {
    let cluster = Cluster::of(3).set("remoting.advertise", "127.0.0.1:10911").lay_out().await;
    for node in &cluster.nodes {
        let setting = format!("--set=remoting.leader_advertise={}", preferring(node.id));
        node.process().set_extra(vec![setting.into()]);
    }
    cluster.heal();
    cluster.topic(TOPIC, 1).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_steered_producer_at_a_follower_gets_go_away_at_its_heartbeat() {
    const GO_AWAY: i32 = 1500;
    let cluster = steered_cluster().await;
    let leader = cluster.leader().await.0;
    let follower = cluster.followers().await.remove(0);
    let leaders_port = preferring(leader.id).into();
    until_route(follower.addresses.client, "/brokerDatas/0/brokerAddrs/0", &leaders_port).await;
    let heartbeat_code = async |address, version, has_sent| {
        let of_java = |request| Frame { language: "JAVA".into(), version, ..request };
        let mut client = open_served(address).await;
        if has_sent {
            client.ok(of_java(send(TOPIC, "x"))).await;
        }
        let code = client.call(of_java(heartbeat("shop"))).await.code;
        client.ok(of_java(heartbeat("shop"))).await;
        client.ok(of_java(send(TOPIC, "x"))).await;
        code
    };
    assert_eq!(heartbeat_code(follower.addresses.client, 477, true).await, GO_AWAY);
    assert_eq!(heartbeat_code(follower.addresses.client, 477, false).await, 0, "only a consumer");
    assert_eq!(heartbeat_code(follower.addresses.client, 409, true).await, 0, "an older client");
    assert_eq!(heartbeat_code(leader.addresses.client, 477, true).await, 0, "at the leader");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn id_0_follows_the_leader_to_the_port_that_prefers_it() {
    let cluster = steered_cluster().await;
    let name_server = cluster.nameservers[0].address.to_string();
    for node in &cluster.nodes {
        let transfer = format!("transferLeader -b {} -i {}", cluster.broker_name, node.id);
        eventually("leadership moves", ELECTION, async || {
            if cluster.leader().await.0.id == node.id {
                return Ok(());
            }
            Err(mqadmin::run(&cluster, &name_server, &transfer, mqadmin::SOON).await.1)
        })
        .await;
        for at in cluster.access_points() {
            until_route(at, "/brokerDatas/0/brokerAddrs/0", &preferring(node.id).into()).await;
        }
    }
    let (_, listing) = mqadmin::run(&cluster, &name_server, "clusterList", mqadmin::SOON).await;
    assert!(listing.contains("broker-a") && !listing.contains("advertise"), "{listing}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_listener_has_its_own_group_address() {
    let cluster =
        Cluster::of(1).set("remoting.advertise", "127.0.0.1:1,127.0.0.1:2").lay_out().await;
    let second = [cluster.host.free_port(), cluster.host.free_port()];
    let flags = ["listen", "advertise"].map(|flag| format!("--{flag}={}", second[0]).into());
    cluster.nodes[0].process().set_extra(flags.into());
    cluster.nameservers[0].process().set_extra(vec![format!("--listen={}", second[1]).into()]);
    cluster.heal();
    cluster.topic(TOPIC, 1).await;
    for (network, port) in [(cluster.access_points(), 1), (second.into(), 2)] {
        let expected = json!({ "0": format!("127.0.0.1:{port}") });
        for at in network {
            until_route(at, "/brokerDatas/0/brokerAddrs", &expected).await;
        }
    }
    cluster.finish().await;
}

/// Repeats a request until it fails; `None` if the connection closes first.
async fn first_error(connection: &mut Connection, request: Frame) -> Option<i32> {
    let failed = async {
        loop {
            match connection.try_call(request.clone()).await?.code {
                0 => {}
                code => return Some(code),
            }
        }
    };
    tokio::time::timeout(ELECTION, failed).await.expect("the broker stops")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_broker_behind_a_balancer_sends_go_away_to_clients_that_follow_it() {
    let cluster = Cluster::of(1).set("remoting.advertise", "127.0.0.1:1").start().await;
    cluster.topic(TOPIC, 1).await;
    let node = &cluster.nodes[0];
    let request = |version| {
        let mut request = Frame::new(105).with("topic", TOPIC);
        request.language = "JAVA".into();
        request.version = version;
        request
    };
    // A connection is closed a third of a second after its release, which a stalled client misses.
    eventually("the client gets GO_AWAY", DRAIN, async || {
        let mut old = open_served(node.addresses.client).await;
        let mut new = open_served(node.addresses.client).await;
        old.ok(request(409)).await;
        new.ok(request(477)).await;
        node.process().terminate();
        let codes =
            tokio::join!(first_error(&mut old, request(409)), first_error(&mut new, request(477)));
        assert!(node.exit(ELECTION).await.expect("it exits").success());
        node.start();
        cluster.leader().await;
        match codes {
            (None, Some(1500)) => Ok(()),
            (None, None) => Err("it was closed first".to_owned()),
            other => panic!("responses {other:?}"),
        }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_vip_port_serves_a_client_that_mqadmin_lists_and_whose_topic_shrinks() {
    let cluster = Cluster::of(1).set("remoting.vip", "true").start().await;
    cluster.topic(TOPIC, 2).await;
    let mut vip = cluster.nodes[0].addresses.client;
    vip.set_port(vip.port() - 2);
    let mut client = open_served(vip).await;
    client.ok(heartbeat("classic-one")).await;
    let name_server = cluster.nameservers[0].address;
    let listed =
        mqadmin::json(&cluster, &name_server.to_string(), "consumerConnection -g billing").await;
    assert!(listed.to_string().contains("classic-one"), "{listed}");

    // The second queue takes no more messages, but must still be read.
    client.ok(send(TOPIC, "x").with("e", 1)).await;
    client.ok(super::commit(0).with("queueId", 1)).await;
    client.ok(super::put_topic(TOPIC)).await;
    until_route(name_server, "/queueDatas/0/writeQueueNums", &json!(1)).await;
    until_route(name_server, "/queueDatas/0/readQueueNums", &json!(2)).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_broker_group_leaves_the_route_until_it_is_back() {
    let cluster =
        Cluster::of(1).groups(2).set("remoting.default_request_mode", "POP").start().await;
    cluster.topic(TOPIC, 1).await;
    let until_named = async |request: Frame, expected: &[&str]| {
        eventually("the broker groups are as expected", ELECTION, async || {
            let mut connection = Connection::open(cluster.nameservers[0].address).await;
            let response = connection.call(request.clone()).await;
            let text = String::from_utf8_lossy(&response.body);
            let named = ["broker-a", "broker-b"].into_iter().filter(|name| text.contains(name));
            if named.eq(expected.iter().copied()) { Ok(()) } else { Err(format!("{response:?}")) }
        })
        .await;
    };
    let route = |topic| Frame::new(105).with("topic", topic);
    until_named(route(TOPIC), &["broker-a", "broker-b"]).await;
    assert!(cluster.groups[1].nodes[0].stop().await.success());
    let assignment = json!({ "topic": TOPIC, "consumerGroup": "billing" }).to_string();
    let assignment = Frame::new(400).with_body(assignment);
    for request in [route(TOPIC), route("%RETRY%billing"), Frame::new(106), assignment] {
        until_named(request, &["broker-a"]).await;
    }
    assert!(cluster.groups[0].nodes[0].stop().await.success());
    until_named(route(TOPIC), &[]).await;
    cluster.groups.iter().for_each(tests::BrokerGroup::start);
    until_named(route(TOPIC), &["broker-a", "broker-b"]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_group_stays_in_the_route_while_it_can_elect_a_leader() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let at = cluster.nameservers[0].address;
    let mut client = Connection::open(at).await;
    let route = Frame::new(105).with("topic", TOPIC);
    let master = |route: &Frame| body(route)["brokerDatas"][0]["brokerAddrs"]["0"].clone();
    eventually("the route has all replicas", ELECTION, async || {
        let route = client.call(route.clone()).await;
        let addresses = String::from_utf8_lossy(&route.body).matches("\"127.").count();
        if addresses == 3 { Ok(()) } else { Err(format!("{route:?}")) }
    })
    .await;
    let (leader, _) = cluster.leader().await;
    leader.kill();
    eventually("the route has another master", ELECTION, async || {
        let master = master(&client.ok(route.clone()).await);
        let master = master.as_str().expect("a master").to_owned();
        if master == leader.addresses.client.to_string() { Err(master) } else { Ok(()) }
    })
    .await;
    leader.start();
    cluster.finish().await;
}
