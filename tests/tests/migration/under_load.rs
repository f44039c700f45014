//! Switches all topics, rolls them back and moves them for good, under the same running clients.

#![expect(clippy::print_stderr, reason = "the runs report their measurements")]

use proto::clock::wall_now;
use tests::{Cluster, classic, eventually, network::on_loopback_only, rocketmq};

use crate::{
    apache::{Apache, Layout, TIMEOUT},
    load::{Load, TOPICS},
    site::Site,
};

/// The clients' route refresh of 30 s, and the command's own steps.
const TAKES_EFFECT_MS: u64 = 35_000;

#[test]
fn masters_and_slaves_of_4_9_move_without_a_failed_send() {
    run(
        rocketmq::install_4(),
        "4.9.8",
        Layout::MasterSlave,
        "NewCluster",
        "masters_and_slaves_of_4_9_move_without_a_failed_send",
    );
}

#[test]
fn masters_and_slaves_of_5_5_move_without_a_failed_send() {
    run(
        rocketmq::install(),
        "5.5.0",
        Layout::MasterSlave,
        "DefaultCluster",
        "masters_and_slaves_of_5_5_move_without_a_failed_send",
    );
}

#[test]
fn a_dledger_group_of_4_9_moves_under_faults() {
    run(
        rocketmq::install_4(),
        "4.9.8",
        Layout::DLedger,
        "DefaultCluster",
        "a_dledger_group_of_4_9_moves_under_faults",
    );
}

#[test]
fn a_controller_cluster_of_5_5_moves_under_faults() {
    run(
        rocketmq::install(),
        "5.5.0",
        Layout::Controller,
        "NewCluster",
        "a_controller_cluster_of_5_5_moves_under_faults",
    );
}

fn run(servers: String, java: &str, layout: Layout, cluster: &str, test: &str) {
    let programs = classic::install_move_loads(java);
    let has_faults = layout != Layout::MasterSlave;
    on_loopback_only(&format!("under_load::{test}"), async {
        let mut apache = Apache::start(servers, layout).await;
        for topic in TOPICS {
            apache.topic(topic, "").await;
        }
        let mut plan = Cluster::of(3).groups(2).set("cluster", cluster);
        if layout == Layout::MasterSlave {
            plan = plan.set("rocketmq.user", "operator");
        }
        let site = Site::join(&apache, layout, plan).await;
        let mut load = Load::start(&apache, &programs, site.cluster.scratch.path()).await;
        eprintln!("{}", site.move_topic("check --all", 0).await);

        for (action, stage, sends_to) in [
            ("announce", "announcing", "old-"),
            ("switch", "switched_held", "broker-"),
            ("rollback", "rolled_back_held", "old-"),
            ("finish", "switched", "broker-"),
        ] {
            let faults = async {
                if !has_faults {
                    return;
                }
                eventually(stage, TIMEOUT, async || {
                    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
                    let found = site.stage("ordered").await;
                    if found == stage { Ok(()) } else { Err(found) }
                })
                .await;
                site.kill_leaders().await;
                if ["announce", "switch"].contains(&action) {
                    apache.restart_name_servers().await;
                }
            };
            let began = wall_now().0;
            let command = format!("{action} --all --wait 400");
            let (output, ()) = tokio::join!(site.move_topic(&command, 0), faults);
            let took = wall_now().0 - began;
            let effect = load.await_sends_to(sends_to).await.saturating_sub(began);
            eprintln!("{output}{test}: {action} took {took} ms; sends followed within {effect} ms");
            tests::assert_timing!(has_faults || effect < TAKES_EFFECT_MS, "{action}: {effect} ms");
            assert_eq!(output.contains("all topics have moved"), action == "finish");
        }
        site.move_topic("verify --all", 0).await;
        if has_faults {
            site.kill_leaders().await;
        }
        apache.brokers.clear();
        let until = wall_now().0 + TAKES_EFFECT_MS;
        while wall_now().0 < until {
            load.await_sends_to("broker-").await;
        }
        let summary = load.verify().await;
        let failed = load.failed_sends();
        eprintln!("{summary}{test}: {} failed sends", failed.len());
        assert!(has_faults || failed.is_empty(), "{failed:#?}");
        site.cluster.no_panics();
    });
}
