//! The holds of ordered topics end: without a command, and whatever their consumers commit.

use std::time::Duration;

use proto::remoting::Frame;
use tests::{Cluster, eventually, network::on_loopback_only, process::Process, rocketmq};

use crate::{
    apache::{Apache, Layout, TIMEOUT, await_route},
    requests::{at, commit, expect, pull, send},
    site::Site,
};

/// Above the intervals of `MoveReaders`, and of the delayed messages.
pub(crate) const WAITS: &str = "--routeRefresh 5 --wait 120";
const MAX_DELAYED_ROUNDS: u32 = 400;

#[test]
fn a_broker_ends_them_despite_acls() {
    let servers = rocketmq::install();
    on_loopback_only("holds::a_broker_ends_them_despite_acls", async {
        let apache = Apache::start(servers, Layout::MasterSlave).await;
        for topic in ["ordered", "refused"] {
            apache.topic(topic, "").await;
        }
        apache.on_masters(Frame::new(200).with_body(r#"{"groupName":"billing"}"#)).await;
        let site = Site::join(&apache, Layout::MasterSlave, Cluster::of(3).groups(2)).await;
        site.restart_with("rocketmq.user=operator").await;
        end_without_a_command(&site, "old-a=6 old-b=6 broker-a=4").await;
        do_not_begin_without_a_user(&site).await;
        site.cluster.no_panics();
    });
}

/// Without a user, no broker could end the hold of a rollback.
async fn do_not_begin_without_a_user(site: &Site) {
    expect(site, "finish -t refused --ordered true --force", 0, &["finished"]).await;
    site.restart_with("rocketmq.user=").await;
    expect(site, "rollback -t refused", 1, &["refused for", "rocketmq.user is not set"]).await;
    site.restart_with("rocketmq.user=operater").await;
    expect(site, "rollback -t refused", 1, &["refused for", "operater, who is no user"]).await;
    assert_eq!(site.stage("refused").await, "finished");
    expect(site, "rollback -t refused --ordered false", 0, &["announced"]).await;
}

/// Each command outlasts its timeout, so it must renew its hold.
pub(crate) async fn end_without_a_command(site: &Site, route_after_rollback: &str) {
    commit("old-a", "ordered", 0).await;
    expect(site, "announce -t ordered --ordered true", 0, &[]).await;
    for (action, holder, stage) in
        [("switch", "broker-a", "switched"), ("rollback", "old-a", "rolled_back")]
    {
        let flags = "--skipGroup billing --routeRefresh 1h --holdTimeout 12 --wait 18";
        let output = site.move_topic(&format!("{action} -t ordered {flags}"), 1).await;
        assert!(output.contains("are held") && output.contains("after 12 s"), "{output}");
        at(holder, send("ordered", "")).await.unwrap();
        site.kill_leaders().await;
        site.await_status("ordered", "ended by --holdTimeout").await;
        assert_eq!(site.stage("ordered").await, stage);
        at(holder, pull("ordered")).await.unwrap();
    }
    await_route("ordered", route_after_rollback).await;
}

pub(crate) async fn await_line(clients: &Process, line: &str) {
    eventually(line, TIMEOUT, async || {
        if clients.log().lines().any(|it| it == line) { Ok(()) } else { Err(clients.tail()) }
    })
    .await;
}

/// Makes delayed messages fall due on a broker until `until` is done.
async fn with_delayed_messages(broker: &str, until: impl Future) {
    let sends = async {
        for _ in 0..MAX_DELAYED_ROUNDS {
            for delay in ["DELAY=1;", "TIMER_DELAY_SEC=2;"] {
                at(broker, send("delayed", delay)).await.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::select! {
        () = sends => panic!("the hold outlasts the delayed messages"),
        _ = until => {}
    }
}

pub(crate) async fn end_while_delayed_messages_fall_due(site: &Site, clients: &Process) {
    let run = async |action: &str| {
        site.move_topic(&format!("{action} -t delayed --ordered true {WAITS}"), 0).await;
    };
    with_delayed_messages("old-a", run("switch")).await;
    at("broker-a", send("delayed", "KEYS=switched;")).await.unwrap();
    await_line(clients, "got delayed switched").await;
    let released = site.await_status("delayed", "rolled_back ");
    tokio::join!(run("rollback"), with_delayed_messages("broker-a", released));
}

pub(crate) async fn end_although_a_consumer_filters(site: &Site, clients: &Process) {
    for (action, broker) in [("switch", "old-a"), ("rollback", "broker-a")] {
        at(broker, send("filtered", &format!("TAGS=wanted;KEYS={broker};"))).await.unwrap();
        await_line(clients, &format!("got filtered {broker}")).await;
        // More than one filtering pull passes over.
        for _ in 0..1000 {
            at(broker, send("filtered", "TAGS=other;")).await.unwrap();
        }
        site.move_topic(&format!("{action} -t filtered --ordered true {WAITS}"), 0).await;
    }
}

pub(crate) async fn do_not_begin_behind_a_stuck_consumer(site: &Site, clients: &mut Process) {
    clients.pause();
    for tag in ["other", "wanted"] {
        at("old-a", send("filtered", &format!("TAGS={tag};KEYS=stuck;"))).await.unwrap();
    }
    // The messages must be older than the lag that is tolerated.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let waits = ["announced", " 1 messages are unconsumed by group filtered", "nothing is held"];
    expect(site, "switch -t filtered", 1, &waits).await;
    await_route("filtered", "old-a=6 old-b=6 broker-a=4").await;
}

/// Its pulls may have timed out in the pause. It then closes its connections, and registers again.
pub(crate) async fn until_the_stuck_consumer_is_back(clients: &Process) {
    await_line(clients, "got filtered stuck").await;

    let members = Frame::new(38).with("consumerGroup", "filtered");
    for broker in ["old-a", "old-b"] {
        eventually("the consumer is registered", TIMEOUT, async || {
            at(broker, members.clone()).await
        })
        .await;
    }
}
