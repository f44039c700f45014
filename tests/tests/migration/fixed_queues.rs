//! A consumer that assigns itself its queues is named before a move, and moves by the remedy.

use tests::{Cluster, classic, eventually, network::on_loopback_only, process::Process, rocketmq};

use crate::{
    apache::{Apache, Layout, NAME_SERVERS, TIMEOUT, request},
    holds::await_line,
    requests::{at, expect, send},
    site::Site,
};

#[test]
fn with_rocketmq_5_5() {
    let servers = rocketmq::install();
    let class_path = classic::install_load(classic::CURRENT);
    on_loopback_only("fixed_queues::with_rocketmq_5_5", async {
        let apache = Apache::start(servers, Layout::Single).await;
        apache.topic("assigned", "").await;
        let site = Site::join(&apache, Layout::Single, Cluster::of(1)).await;
        let home = site.cluster.scratch.path();
        let reassign = home.join("reassign");
        let line = format!(
            "-XX:TieredStopAtLevel=1 -Duser.home={} -D{} -cp {class_path} AssignedReader {} assigned {}",
            home.display(),
            apache.home.hosts_property(),
            NAME_SERVERS.join(";"),
            reassign.display(),
        );
        let arguments = line.split(' ').map(Into::into).collect();
        let mut reader =
            Process::new("java".into(), "java".into(), arguments, home.join("java.log"));
        reader.start();
        await_line(&reader, "ready").await;
        eventually("it is a member", TIMEOUT, async || {
            at("old-a", request(203, "consumerGroup=assigning")).await
        })
        .await;

        let named = ["of group assigning assigns itself its queues", "announce --ignoreCheck"];
        expect(&site, "check -t assigned", 1, &named).await;
        expect(&site, "switch -t assigned --ordered false", 1, &named).await;
        assert_eq!(site.stage("assigned").await, "not_started");
        expect(&site, "announce -t assigned --ordered false --ignoreCheck", 0, &[]).await;
        expect(&site, "switch -t assigned --ordered false", 1, &named[..1]).await;
        std::fs::write(&reassign, "").unwrap();
        expect(&site, "switch -t assigned --ordered false", 0, &[]).await;
        at("broker-a", send("assigned", "")).await.unwrap();
        await_line(&reader, "got broker-a").await;
        site.cluster.no_panics();
    });
}
