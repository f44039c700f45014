//! The mixed run: the features together, under changes and faults.
//!
//! [`catalog`] lists the topics and consumer groups. Each topic has one of the [`applications`],
//! which change their minds as real ones do. Meanwhile the [`nemesis`] administers the cluster and
//! breaks it. The [`incidents`] follow. The [`ledger`] then accounts for each send, and [`coverage`]
//! checks that the run did all that it is meant to do.

mod applications;
mod catalog;
mod coverage;
mod deliveries;
mod draft;
mod incidents;
mod nemesis;
mod producer;

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use tokio::time::sleep;

use self::applications::Applications;
use super::check::Verdict;
use super::history::Line;
use super::ledger;
use super::mqadmin::Mqadmin;
use super::regions;
use super::stage::{Stage, Stages};
use crate::db::{Cluster, Member};

/// Expiry and transaction checks come soon, and no transaction is parked during a fault.
pub(super) const SETTINGS: [(&str, &str); 4] = [
    ("log.retention_grace", "1s"),
    ("transaction.timeout", "1s"),
    ("transaction.check_interval", "1s"),
    ("transaction.check_max", "200"),
];

const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);

/// The cluster under test, and the operator's tools.
#[derive(Clone, Copy)]
pub(super) struct Site<'a> {
    pub(super) cluster: &'a Cluster,
    /// The only replica of the second broker group.
    pub(super) second: &'a Member,
    pub(super) mqadmin: &'a Mqadmin<'a>,
    /// The standbys in its second region have not been started.
    pub(super) regions: Option<&'a regions::Operator<'a>>,
    /// The directory for the files that commands read.
    pub(super) scratch: &'a Path,
}

pub(super) async fn run(site: Site<'_>, seed: u64, time: Duration) -> Result<()> {
    Box::pin(make_rounds(site, seed, time)).await?;
    Box::pin(incidents::run(site)).await;
    Ok(())
}

/// Makes at least one round of changes, and begins none after `time`.
async fn make_rounds(site: Site<'_>, seed: u64, time: Duration) -> Result<()> {
    let mqadmin = site.mqadmin;
    catalog::create(mqadmin).await?;

    let stages = Stages::default();
    let applications = Applications::new(mqadmin, &stages);
    let consumers =
        catalog::consumers(mqadmin).map(|(consumer, presence)| consumer.run(presence, &stages));
    let consuming = join_all(consumers);

    let operating = async {
        mqadmin.history.note(Box::pin(nemesis::operate(site, seed, time)).await);
        stages.advance(Stage::Ending);
    };
    let working = async {
        tokio::join!(operating, applications.run());
        stages.advance(Stage::Draining);
        sleep(DRAIN_TIMEOUT).await;
    };

    // Transaction checks and redrives go on while the consumers drain. The checker reports the
    // consumer groups that did not finish in time.
    tokio::select! {
        _ = consuming => Ok(()),
        () = working => Ok(()),
        () = applications.respond_to_checks() => Ok(()),
        failed = nemesis::redrive_dead_letters(mqadmin) => failed,
    }
}

pub(super) fn check(history: &[Line]) -> Verdict {
    let mut verdict = super::check::check(history, &coverage::ACTIONS);
    ledger::check(history, &mut verdict);
    coverage::check(history, &mut verdict);
    verdict
}
