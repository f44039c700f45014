//! The registration, and the waits and refusals of moveTopic, with single requests as clients.

use proto::remoting::{Frame, json, routes::ClusterInfo};
use tests::{
    Cluster, binaries, eventually,
    mqadmin::{self, SOON},
    network::on_loopback_only,
    process::run_to_end,
    rocketmq,
};

use crate::{
    apache::{Apache, Layout, NAME_SERVERS, TIMEOUT, await_route, call, request},
    holds,
    requests::{at, commit, expect, pull, send},
    site::Site,
};

#[test]
fn with_rocketmq_4_9() {
    on_loopback_only("commands::with_rocketmq_4_9", run(rocketmq::install_4(), false));
}

#[test]
fn with_rocketmq_5_5() {
    on_loopback_only("commands::with_rocketmq_5_5", run(rocketmq::install(), true));
}

async fn run(servers: String, is_version_5: bool) {
    let mut apache = Apache::start(servers, Layout::Single).await;
    let site = Site::join(&apache, Layout::Single, Cluster::of(3)).await;
    for topic in
        ["imported", "orders", "ledger", "later", "ordered", "%DLQ%billing", "%RETRY%billing"]
    {
        apache.topic(topic, "").await;
    }
    apache.on_masters(Frame::new(200).with_body(r#"{"groupName":"billing"}"#)).await;
    registration(&site).await;
    group_address().await;
    pending_messages(&site, is_version_5).await;
    offline_group(&site).await;
    held_reads(&site).await;
    holds::end_without_a_command(&site, "old-a=6 broker-a=4").await;
    if is_version_5 {
        apache.topic("compacted", "+cleanup.policy=COMPACTION").await;
        expect(&site, "announce -t compacted", 1, &["blocker (topics): compacted"]).await;
        assert_eq!(site.stage("compacted").await, "not_started");
    }

    apache.brokers.clear();
    await_route("later", "broker-a=6").await;
    expect(&site, "finish -t later", 1, &["old-a is not registered"]).await;
    expect(&site, "finish -t later --force", 0, &["finished"]).await;
    expect(&site, "finish -t later", 1, &["finished", "old-a is not registered"]).await;
    await_route("DefaultCluster-raftmq_REPLY_TOPIC", "broker-a=6").await;
    let ours = site.cluster.nameservers[0].address.to_string();
    call(&ours, request(105, "topic=DefaultCluster-raftmq_REPLY_TOPIC")).await.unwrap();
    site.mqadmin("updateBrokerConfig -b broker-a -k auto_create_topics -v true", 0).await;
    await_route("TBW102", "broker-a=7").await;
    await_route("imported", "broker-a=4").await;
    site.cluster.no_panics();
}

async fn registration(site: &Site) {
    let home = site.cluster.scratch.path();
    let line = format!(
        "--dev --broker-name old-a --data-dir {}/taken --set rocketmq.namesrv={}",
        home.display(),
        NAME_SERVERS[0]
    );
    let (status, output) =
        run_to_end(&binaries::program("broker"), &Vec::from_iter(line.split(' ')), home, SOON)
            .await;
    assert!(!status.success() && output.contains("broker_name old-a is taken"), "{output}");

    for topic in ["own", "imported"] {
        site.cluster.topic(topic, 2).await;
    }
    await_route("own", "broker-a=6").await;
    await_route("imported", "old-a=6 broker-a=4").await;
    site.kill_leaders().await;
    site.mqadmin("deleteTopic -t own --yes", 0).await;
    await_route("own", "broker-a=0").await;
    expect(site, "announce -t own", 1, &["no application topic"]).await;
}

/// The group's address stays the master's, whichever node registers it.
async fn group_address() {
    const SHARED: &str = "127.0.0.1:19999";
    let plan = Cluster::of(3).broker_name("balanced").set("remoting.advertise", SHARED);
    let cluster = plan.set("rocketmq.namesrv", NAME_SERVERS[0]).start().await;
    let await_listing = async || {
        eventually("followers are slaves", TIMEOUT, async || {
            let (leader, _) = cluster.leader().await;
            let info: ClusterInfo =
                json::parse(&call(NAME_SERVERS[0], ClusterInfo::request()).await?.body).unwrap();
            let has_slaves = cluster.nodes.iter().all(|node| {
                info.address("balanced", node.id).is_some()
                    == (node.id != leader.id && node.is_running())
            });
            if has_slaves && info.address("balanced", 0) == Some(SHARED) {
                Ok(())
            } else {
                Err(format!("{info:?}"))
            }
        })
        .await;
    };
    await_listing().await;
    let (_, before) = cluster.leader().await;
    let through = cluster.nameservers[0].address.to_string();
    mqadmin::json(&cluster, &through, "transferLeader -b balanced").await;
    let (leader, _) = cluster.leader_after(before.term).await;
    await_listing().await;
    leader.kill();
    await_listing().await;
}

/// They stay pending for the rest of the test, and must not keep other topics from finishing.
async fn pending_messages(site: &Site, has_timers: bool) {
    commit("old-a", "later", 0).await;
    at("old-a", send("later", "DELAY=18;")).await.unwrap();
    at("old-a", send("%RETRY%billing", "RETRY_TOPIC=later;")).await.unwrap();
    let half = send(
        "later",
        "TRAN_MSG=true;PGROUP=producer;UNIQ_KEY=A;CHECK_IMMUNITY_TIME_IN_SECONDS=3600;",
    );
    at("old-a", half.with("f", 4)).await.unwrap();
    // RocketMQ 4 creates this topic at its first transaction check. Until then, it cannot be read.
    eventually("the half messages have a topic", TIMEOUT, async || {
        let topics = at("old-a", Frame::new(21)).await?.body;
        let exists = String::from_utf8_lossy(&topics).contains("RMQ_SYS_TRANS_HALF_TOPIC");
        exists.then_some(()).ok_or_else(|| "not yet".to_owned())
    })
    .await;
    let mut waits =
        vec!["1 delayed messages or retries on old-a", "1 retries on", "half messages on"];
    if has_timers {
        at("old-a", send("later", "TIMER_DELAY_SEC=3600;")).await.unwrap();
        waits.push("1 timer messages on old-a");
    }
    expect(site, "switch -t later --ordered false", 0, &["switched"]).await;
    expect(site, "finish -t later", 1, &waits).await;
    expect(site, "status --all", 0, &waits).await;
}

async fn offline_group(site: &Site) {
    commit("old-a", "orders", 0).await;
    for topic in ["orders", "%DLQ%billing"] {
        at("old-a", send(topic, "")).await.unwrap();
    }
    expect(site, "announce -t orders", 0, &[]).await;
    await_route("orders", "old-a=6 broker-a=4").await;
    await_route("%RETRY%billing", "old-a=6 broker-a=6").await;
    let notes = ["1 in %DLQ%billing", "billing is offline", "transactionCheckInterval"];
    expect(site, "check -t orders", 0, &notes).await;
    expect(site, "switch -t orders", 1, &["give --ordered"]).await;
    expect(
        site,
        "finish -t orders --ordered false",
        1,
        &["1 messages are unconsumed by group billing"],
    )
    .await;
    await_route("orders", "old-a=4 broker-a=6").await;
    at("broker-a", send("orders", "")).await.unwrap();
    commit("old-a", "orders", 1).await;
    for _ in 0..2 {
        expect(site, "finish -t orders", 0, &["finished"]).await;
    }
    assert!(at("old-a", send("orders", "")).await.unwrap_err().contains("is illegal"));
    at("old-a", send("%RETRY%billing", "RETRY_TOPIC=orders;DELAY=18;")).await.unwrap();
    expect(site, "status -t orders", 0, &["finished", "1 delayed messages or retries"]).await;

    eventually("the rollback drains", TIMEOUT, async || {
        let output = expect(site, "rollback -t orders", 1, &[]).await;
        if output.contains("1 messages are unconsumed by group billing") {
            Ok(())
        } else {
            Err(output)
        }
    })
    .await;
    await_route("orders", "old-a=6 broker-a=4").await;
    // The second is a send by a stale route.
    for broker in ["old-a", "broker-a"] {
        at(broker, send("orders", "")).await.unwrap();
    }
    commit("broker-a", "orders", 2).await;
    expect(site, "rollback -t orders", 0, &["announced"]).await;
}

async fn held_reads(site: &Site) {
    commit("old-a", "ledger", 0).await;
    at("old-a", send("ledger", "")).await.unwrap();
    expect(site, "announce -t ledger --ordered true", 0, &[]).await;
    expect(site, "switch -t ledger", 1, &["billing is offline"]).await;
    let output = site.move_topic("switch -t ledger --skipGroup billing --wait 3", 1).await;
    assert!(output.contains("new messages of ledger are held"), "{output}");
    await_route("ledger", "old-a=4 broker-a=6").await;
    at("broker-a", send("ledger", "")).await.unwrap();
    site.kill_leaders().await;

    // The rollback must not overtake the backlog.
    expect(site, "rollback -t ledger", 1, &["switched_held", "unconsumed by group billing"]).await;
    let over_grpc =
        async || site.mqadmin("consumeMessage -t ledger -g billing", 0).await.contains("payload");
    assert!(at("broker-a", pull("ledger")).await.unwrap_err().contains("code 19"));
    assert!(!over_grpc().await);
    commit("old-a", "ledger", 1).await;
    expect(site, "switch -t ledger", 0, &[]).await;
    at("broker-a", pull("ledger")).await.unwrap();
    assert!(over_grpc().await);

    site.move_topic("rollback -t ledger --skipGroup billing --wait 3", 1).await;
    await_route("ledger", "old-a=2 broker-a=4").await;
    assert!(at("old-a", pull("ledger")).await.unwrap_err().contains("forbidden"));
    commit("broker-a", "ledger", 1).await;
    expect(site, "rollback -t ledger", 0, &["announced"]).await;
    at("old-a", pull("ledger")).await.unwrap();
}
