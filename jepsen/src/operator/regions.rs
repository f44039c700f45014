//! Planned switches and failovers between two regions, under clients that keep running.
//!
//! After each failover the lost messages are exported and imported, as the manual says. So the
//! checker still demands every acknowledged message.

use std::fs;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::history::Action;
use super::mqadmin::{Mqadmin, RETRY_PAUSE};
use super::queues::{ORDERS, PAYMENTS};
use crate::db::Member;
use crate::net::{Cut, Rules};

/// How long a region stays active, in ms.
const HOLD_MS: Range<u64> = 3_000..8_000;
/// How long the link is down before a failover, in ms. What is sent meanwhile is lost.
const LAG_MS: Range<u64> = 1_000..4_000;
/// Longer than clients keep a route.
const ROUTE_REFRESH: Duration = Duration::from_secs(33);
const READY_TIMEOUT: Duration = Duration::from_secs(90);

/// The processes of one region, and mqadmin with its NameServer.
pub(super) struct Region<'a> {
    pub(super) brokers: Vec<&'a Member>,
    pub(super) nameserver: &'a Member,
    pub(super) mqadmin: Mqadmin<'a>,
}

impl Region<'_> {
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.brokers.iter().copied().chain([self.nameserver])
    }

    pub(super) fn cut_off(&self, other: &Region<'_>, rules: &Rules) -> Result<()> {
        let cuts = self.members().flat_map(|here| {
            other.members().flat_map(move |there| Cut::between(here.address, there.address))
        });
        rules.set(0, "regions", cuts.collect())
    }

    /// Waits until every broker is ready or, if `is_superseded`, says that it is not.
    pub(super) async fn settled(&self, is_superseded: bool) -> Result<()> {
        let since = Instant::now();
        let is_settled = |node: &&Member| {
            if is_superseded {
                node.has_said_since("has superseded this replica", "joins as a standby")
            } else {
                node.is_ready()
            }
        };
        while !self.brokers.iter().all(is_settled) {
            ensure!(
                since.elapsed() < READY_TIMEOUT,
                "the region of {} did not settle",
                self.nameserver.name
            );
            sleep(RETRY_PAUSE / 4).await;
        }
        // Each of them registers within this time.
        sleep(RETRY_PAUSE).await;
        Ok(())
    }
}

/// Stands for the DNS name that clients use: it relays each connection to the NameServer in
/// `target`, and ends them all when that changes. Returns only if the port fails.
pub(super) async fn follow_name(
    port: TcpListener,
    mut target: watch::Receiver<SocketAddr>,
) -> Result<()> {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = port.accept() => {
                let (mut client, _) = accepted?;
                let address = *target.borrow();
                connections.spawn(async move {
                    let mut server = TcpStream::connect(address).await?;
                    client.set_nodelay(true).and(server.set_nodelay(true))?;
                    copy_bidirectional(&mut client, &mut server).await
                });
                while connections.try_join_next().is_some() {}
            }
            Ok(()) = target.changed() => connections.abort_all(),
        }
    }
}

pub(super) struct Operator<'a> {
    pub(super) first: Region<'a>,
    pub(super) second: Region<'a>,
    pub(super) name: watch::Sender<SocketAddr>,
    pub(super) scratch: &'a Path,
}

impl Operator<'_> {
    pub(super) async fn create(&self) -> Result<()> {
        for topic in [ORDERS, PAYMENTS] {
            for broker in [super::queues::FIRST, super::queues::SECOND] {
                let line = format!("updateTopic -t {topic} -b {broker} -w 2");
                self.first.mqadmin.apply(Action::Create, &line).await?;
            }
        }
        self.second.members().for_each(Member::start);
        self.second.settled(false).await
    }

    /// Makes rounds until `until`: a switch and back, the death of the first region, and a partition
    /// that cuts off the second.
    pub(super) async fn run(&self, mut random: StdRng, until: Instant) -> Result<()> {
        let rules = Rules::build()?;
        let mut failovers = 0;
        while Instant::now() < until {
            for region in [&self.second, &self.first] {
                sleep(Duration::from_millis(random.random_range(HOLD_MS))).await;
                region.mqadmin.apply(Action::Switch, "switchToStandby --yes").await?;
                self.name.send_replace(region.nameserver.client);
            }
            for (lost, standby, dies) in
                [(&self.first, &self.second, true), (&self.second, &self.first, false)]
            {
                sleep(Duration::from_millis(random.random_range(HOLD_MS))).await;
                lost.cut_off(standby, &rules)?;
                sleep(Duration::from_millis(random.random_range(LAG_MS))).await;
                if dies {
                    lost.members().for_each(Member::kill);
                }
                standby.mqadmin.apply(Action::Failover, "promoteStandby --yes").await?;
                self.name.send_replace(standby.nameserver.client);
                sleep(ROUTE_REFRESH).await;
                rules.clear()?;
                failovers += 1;
                self.bring_back(lost, standby, &self.scratch.join(format!("lost-{failovers}")))
                    .await?;
            }
        }
        Ok(())
    }

    /// Moves the lost messages to the active region, and makes the other one its standby.
    async fn bring_back(&self, lost: &Region<'_>, active: &Region<'_>, dir: &Path) -> Result<()> {
        lost.members().for_each(Member::start);
        lost.settled(true).await?;
        lost.mqadmin
            .apply(Action::Export, &format!("exportLostMessages --dir {}", dir.display()))
            .await?;
        ensure!(fs::read_dir(dir)?.next().is_some(), "the failover lost no message");
        for topic in [ORDERS, PAYMENTS] {
            let file = dir.join(format!("{topic}.jsonl"));
            if file.exists() {
                let line = format!("importMessages -t {topic} -f {}", file.display());
                active.mqadmin.apply(Action::Import, &line).await?;
            }
        }
        lost.mqadmin.apply(Action::Rejoin, "rejoinStandby --yes").await?;
        lost.settled(false).await
    }
}
