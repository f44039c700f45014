//! Commands and servers report what they did, and name the cause when they cannot.

use std::time::Duration;

use jiff::Timestamp;
use proto::v2::MessageType;
use raftmq_client::{ClientConfig, FilterExpression, Message, Producer, SimpleConsumer};
use tests::cluster::ELECTION;
use tests::mqadmin::{self, SOON};
use tests::{Cluster, eventually, http};

use super::shell::{Shell, assert_has};

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_reads_a_compact_date_refuses_seconds_and_counts_its_effect() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic("orders", 2).await;
    shell.ok("updateSubGroup -g billing").await;
    shell.ok("checkMsgSendRT -t orders -a 60").await;
    let reset = "resetOffsetByTime -g billing -t orders --timeZone UTC --yes -s";
    let lag = async || shell.json("consumerProgress -g billing").await["lag"].clone();

    let earlier = Timestamp::now() - Duration::from_hours(1);
    shell.ok(&format!("{reset} {}", earlier.strftime("%Y%m%d%H%M%S"))).await;
    assert_eq!(lag().await, 60);
    assert_has(&shell.ok(&format!("{reset} now --dryRun")).await, "skips 60 unread messages");
    assert_eq!(lag().await, 60);
    assert_eq!(shell.json(&format!("{reset} now")).await["skipped"], 60);
    assert_has(&shell.exits(2, &format!("{reset} {}", earlier.as_second())).await, "seconds");
    assert_eq!(lag().await, 0);
    assert_eq!(shell.json(&format!("{reset} 0")).await["replayed"], 60);
    assert_has(&shell.exits(1, "clusterList -c DefaultClustr").await, "DefaultCluster");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_behind_a_held_fifo_message_are_shown_as_waiting() {
    let cluster = Cluster::of(1).start().await;
    let shell = Shell(&cluster);
    cluster.topic_of("steps", 1, MessageType::Fifo).await;
    shell.ok("updateSubGroup -g billing -o true").await;
    let config = || ClientConfig::new(&cluster.nameservers[0].address.to_string()).unwrap();
    let producer = Producer::builder(config()).topic("steps").build().await.unwrap();
    let consumer = SimpleConsumer::builder(config(), "billing");
    let consumer = consumer.subscribe("steps", FilterExpression::all()).build().await.unwrap();
    let send = async |group: &str| {
        producer.send(Message::new("steps", "step").message_group(group)).await.unwrap();
    };
    send("ann").await;
    assert_eq!(consumer.receive(1, Duration::from_secs(600)).await.unwrap().len(), 1);
    for group in ["ann"; 20].into_iter().chain(["bob"; 3]) {
        send(group).await;
    }
    let status = shell.ok("consumerStatus -g billing").await;
    assert_has(&status, "20 messages of message group ann wait for offset 0");
    assert_has(&status, "3 could be delivered now");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dev_broker_that_a_cluster_refuses_sends_nothing_into_it() {
    let mut cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic("orders", 4).await;
    let dev = cluster.lay_out_group(1).nodes[0].clone();
    cluster.groups.pop();
    let settings = [
        "dev=true".to_owned(),
        "console=".to_owned(),
        "remoting.vip=false".to_owned(),
        format!("raft_peers=1={}", dev.addresses.raft),
        format!("namesrv={}", cluster.nameservers[0].address),
    ];
    dev.set_arguments(settings.map(|setting| format!("--set={setting}").into()).into());
    dev.start();
    dev.says(0, "broker registration refused").await;

    let at_dev = dev.addresses.client.to_string();
    mqadmin::run(&cluster, &at_dev, "updateTopic -t orders -w 4", SOON).await;
    let (code, output) =
        mqadmin::run(&cluster, &at_dev, "checkMsgSendRT -t orders -a 20", SOON).await;
    assert_eq!(code, 0, "{output}");
    let real = Shell(&cluster).json("printMsg -t orders").await;
    assert_eq!(real["messages"].as_array().map(Vec::len), Some(0));
    dev.says(0, "joins the cluster of the NameServers").await;
    dev.stop().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_peers_do_not_resolve_names_dns() {
    let cluster = Cluster::of(1).lay_out().await;
    let node = &cluster.nodes[0];
    // A resolver refuses a label this long by itself, so no query leaves the machine.
    let host = format!("{}.invalid", "a".repeat(64));
    let peers = format!("raft_peers=1={},2={host}:1,3={host}:2", node.addresses.raft);
    let settings = ["broker_name=broker-a", &peers];
    node.set_arguments(settings.map(|setting| format!("--set={setting}").into()).into());
    node.start();
    eventually("/ready names DNS", ELECTION, async || {
        let reason = format!("{:?}", http::get_async(node.addresses.metrics, "/ready").await);
        if reason.contains(&format!("DNS does not resolve {host}")) { Ok(()) } else { Err(reason) }
    })
    .await;
    node.stop().await;
}
