//! A move is complete only once nothing in RocketMQ is unconsumed or unknown.
//!
//! The cases share one RocketMQ cluster, since it is slow to start.

use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use proto::remoting::Frame;
use tests::{Cluster, classic, eventually, network::on_loopback_only, process::Process, rocketmq};

use crate::{
    apache::{Apache, Layout, NAME_SERVERS, TIMEOUT, await_route, request},
    holds::{self, WAITS},
    proxy,
    requests::{at, commit, expect, pull, send},
    site::Site,
};

const TRACE_TOPIC: &str = "RMQ_SYS_TRACE_TOPIC";

/// Lets the other cases run after a failure.
fn passes(case: impl Future<Output = ()>) -> impl Future<Output = bool> {
    AssertUnwindSafe(Box::pin(case)).catch_unwind().map(|outcome| outcome.is_ok())
}

#[test]
fn with_rocketmq_5_5() {
    let servers = rocketmq::install();
    let class_path = classic::install_load(classic::CURRENT);
    on_loopback_only("evidence::with_rocketmq_5_5", async {
        let mut apache = Apache::start(servers, Layout::TwoMasters).await;
        for topic in ["orders", "popped", "delayed", "filtered", "traced", "%RETRY%billing"] {
            apache.topic(topic, "").await;
        }
        apache.on_masters(Frame::new(200).with_body(r#"{"groupName":"billing"}"#)).await;
        let _proxy = proxy::start(&apache).await;
        let site = Site::join(&apache, Layout::TwoMasters, Cluster::of(3)).await;
        let mut passed = vec![passes(stopped_broker(&mut apache, &site)).await];
        let mut clients = start_clients(&apache, &site, &class_path).await;
        passed.extend(<[bool; 5]>::from(tokio::join!(
            passes(proxy::unacknowledged_messages(&site)),
            passes(holds::end_while_delayed_messages_fall_due(&site, &clients)),
            passes(holds::end_although_a_consumer_filters(&site, &clients)),
            passes(late_topic_and_retries(&site)),
            passes(new_traces_arrive()),
        )));
        passed.push(passes(holds::do_not_begin_behind_a_stuck_consumer(&site, &mut clients)).await);
        clients.resume();
        assert!(!passed.contains(&false), "{passed:?}");
        holds::until_the_stuck_consumer_is_back(&clients).await;

        at("old-a", send("filtered", "TAGS=other;")).await.unwrap();
        let output = site.move_topic(&format!("finish --all {WAITS}"), 0).await;
        assert!(output.contains("all topics have moved"), "{output}");
        expect(&site, "verify --all", 0, &["can be stopped", "group filtered leaves 1 messages"])
            .await;
        // Of a topic that RocketMQ never had.
        at("old-a", send("%RETRY%billing", "RETRY_TOPIC=own;")).await.unwrap();
        expect(&site, "verify --all", 1, &["own: 1 retries on old-a"]).await;
        commit("old-a", "%RETRY%billing", 1).await;

        // A tool may have committed its earlier offset.
        at("broker-a", send("orders", "")).await.unwrap();
        expect(&site, "verify --all", 1, &["billing is not known to read"]).await;
        commit("broker-a", "orders", 2).await;

        apache.brokers.pop();
        await_route("orders", "old-a=0 broker-a=6").await;
        for command in ["verify --all", "finish -t orders"] {
            expect(&site, command, 1, &["old-b is not registered"]).await;
        }
        expect(&site, "verify --all --skipBroker old-c", 1, &["no RocketMQ broker is named"]).await;
        expect(&site, "verify --all --skipBroker old-b", 0, &["can be stopped"]).await;
        apache.brokers.clear();
        await_route(TRACE_TOPIC, "broker-a=6").await;
        new_traces_arrive().await;
        for command in ["finish --all", "finish -t orders"] {
            expect(&site, command, 1, &["old-a is not registered", "old-b is not registered"])
                .await;
        }
        expect(&site, "finish --all --skipBroker old-a,old-b", 0, &["finished"]).await;
        site.cluster.no_panics();
    });
}

async fn start_clients(apache: &Apache, site: &Site, class_path: &str) -> Process {
    let home = site.cluster.scratch.path();
    let line = format!(
        "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.home={} -D{} -cp {class_path} MoveReaders {}",
        home.display(),
        apache.home.hosts_property(),
        NAME_SERVERS.join(";")
    );
    let arguments = line.split(' ').map(Into::into).collect();
    let mut clients = Process::new("java".into(), "java".into(), arguments, home.join("java.log"));
    clients.start();
    holds::await_line(&clients, "ready").await;
    clients
}

/// Gives the evidence that the group `billing` reads the topic in RaftMQ.
async fn consume_here(topic: &str) {
    at("broker-a", send(topic, "")).await.unwrap();
    commit("broker-a", topic, 1).await;
}

async fn stopped_broker(apache: &mut Apache, site: &Site) {
    commit("old-a", "orders", 0).await;
    for _ in 0..30 {
        at("old-b", send("orders", "")).await.unwrap();
    }
    apache.brokers[1].kill();
    await_route("orders", "old-a=6").await;
    // No process remembers it.
    site.cluster.nodes.iter().for_each(|node| node.restart());
    site.await_masters().await;
    let is_named = passes(async {
        let output =
            site.move_topic("finish -t orders --ordered false --routeRefresh 1 --wait 12", 1).await;
        assert!(output.contains("old-b is not registered"), "{output}");
        assert_eq!(site.stage("orders").await, "not_started");
        expect(site, "switch -t orders --ordered false --skipBroker old-b", 0, &[]).await;
        expect(site, "finish -t orders", 1, &["old-b is not registered"]).await;
    })
    .await;
    apache.brokers[1].start();
    await_route("popped", "old-a=6 old-b=6").await;
    assert!(is_named);
    let backlog = "30 messages are unconsumed by group billing";
    expect(site, "finish -t orders", 1, &[backlog]).await;
    expect(site, "finish -t orders --force", 0, &["finished"]).await;
    expect(site, "verify --all", 1, &[backlog, "billing is not known to read"]).await;
    expect(site, "finish -t orders", 1, &[]).await;
    at("old-b", pull("orders")).await.unwrap();
    commit("old-b", "orders", 30).await;
    consume_here("orders").await;
    expect(site, "finish -t orders", 0, &["finished"]).await;
}

async fn late_topic_and_retries(site: &Site) {
    // Created on use, and only on old-a.
    at("old-a", send("late", "")).await.unwrap();
    commit("old-a", "late", 1).await;
    let status = expect(site, "status --all", 0, &[]).await;
    assert!(
        status.lines().any(|it| it.contains(" late ") && it.contains("has not moved")),
        "{status}"
    );
    expect(site, "switch -t late --ordered false", 0, &[]).await;
    at("broker-a", send("late", "")).await.unwrap();
    site.mqadmin("skipAccumulatedMessage -t late -g billing --yes", 0).await;
    let unproven = "billing is not known to read";
    expect(site, "status -t late", 0, &[unproven]).await;
    expect(site, "finish -t late", 1, &[unproven]).await;
    // Commits count again once a pull has followed the reset.
    let follow = pull("late").with("consumerGroup", "billing").with("queueOffset", 1);
    at("broker-a", follow).await.unwrap_err();
    at("broker-a", send("late", "")).await.unwrap();
    commit("broker-a", "late", 2).await;
    expect(site, "finish -t late", 0, &["finished"]).await;
    at("old-b", send("%RETRY%billing", "RETRY_TOPIC=late;")).await.unwrap();
    for (command, code) in [("status -t late", 0), ("status --all", 0), ("verify --all", 1)] {
        expect(site, command, code, &["1 retries on old-b for group billing"]).await;
    }
    commit("old-b", "%RETRY%billing", 1).await;
}

/// Waits until RaftMQ has stored further traces of a send and of a delivery.
async fn new_traces_arrive() {
    let end = eventually("the trace topic exists", TIMEOUT, async || {
        at("broker-a", request(30, "queueId=0").with("topic", TRACE_TOPIC)).await
    })
    .await;
    let next =
        pull(TRACE_TOPIC).with("queueOffset", end.field("offset").unwrap()).with("maxMsgNums", 32);
    eventually("traces arrive", TIMEOUT, async || {
        let text = String::from_utf8_lossy(&at("broker-a", next.clone()).await?.body).into_owned();
        if text.contains("Pub\u{1}") && text.contains("SubAfter\u{1}") { Ok(()) } else { Err(text) }
    })
    .await;
}
