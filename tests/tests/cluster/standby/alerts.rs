//! The shipped alerts in a Prometheus that sees one region, or both.

use tests::cluster::CATCH_UP;
use tests::scratch::Scratch;
use tests::{Cluster, eventually};

use super::regions::Regions;
use super::stores::url;
use crate::operations::prometheus::{Scrape, assert_only, scrape, scrape_instances};

const BACKUP_AGE: &str = "raftmq_backup_age_seconds";

struct Views {
    first: Scrape,
    second: Scrape,
    both: Scrape,
}

fn values(scrape: &Scrape, metric: &str) -> Vec<f64> {
    let series = scrape.iter().filter(|(series, _)| series.split('{').next() == Some(metric));
    series.map(|(_, value)| *value).collect()
}

/// Scrapes once the NameServers and the backup have followed the last change.
async fn views(regions: &Regions) -> Views {
    let instances = [regions.second[0].nodes[0].addresses.metrics, regions.nameserver.metrics];

    eventually("the metrics settle", CATCH_UP, async || {
        let first = scrape(&regions.first).await;
        let second = scrape_instances(&instances).await;
        let both: Scrape = first.clone().into_iter().chain(second.clone()).collect();

        let leaders = values(&both, "raftmq_namesrv_leaders");
        let down = values(&both, "raftmq_namesrv_nodes_down");
        let ages = values(&both, BACKUP_AGE);
        let connected = values(&both, "raftmq_standby_replicas_connected");
        let is_settled =
            leaders == [1.0; 2] && down == [0.0; 2] && ages.len() == 1 && !connected.contains(&0.0);
        let state = format!("{leaders:?} {down:?} {ages:?} {connected:?}");
        is_settled.then_some(Views { first, second, both }).ok_or(state)
    })
    .await
}

fn set(scrape: &mut Scrape, metric: &str, value: f64) {
    for (series, old) in scrape {
        if series.split('{').next() == Some(metric) {
            *old = value;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_healthy_region_raises_no_alert_in_any_role() {
    let stores = Scratch::new();
    let backups = url(&stores.path().join("backup"));
    let regions = Regions::start(Cluster::of(1), 1, &[("backup.url", &backups)]).await;

    let mut started = views(&regions).await;
    for view in [&started.first, &started.second, &started.both] {
        assert_only(view, &[]);
    }

    // Faults still show: a leader without a backup, and one standby of three.
    started.both.retain(|series, _| !series.starts_with(BACKUP_AGE));
    assert_only(&started.both, &["BackupStale"]);
    set(&mut started.second, "raftmq_standby_replicas", 3.0);
    assert_only(&started.second, &["StandbyDown"]);

    regions.switch(regions.at_second(), "--yes", "is switched").await;
    regions.until_nothing_is_missing(regions.at_first()).await;
    let switched = views(&regions).await;
    assert_only(&switched.first, &[]);
    assert_only(&switched.second, &[]);

    regions.expect(regions.at_first(), "promoteStandby --yes --force", 0, "is promoted").await;
    regions.until_superseded(regions.at_second(), 1).await;
    let Views { first: promoted, second: mut superseded, .. } = views(&regions).await;
    assert_only(&promoted, &[]);
    assert_only(&superseded, &["ReplicaSuperseded"]);

    // The state of the old history says nothing about the new one.
    set(&mut superseded, "raftmq_log_end_offset", 1e9);
    set(&mut superseded, "raftmq_transactions_parked", 1.0);
    superseded.extend(promoted);
    assert_only(&superseded, &["ReplicaSuperseded"]);
}
