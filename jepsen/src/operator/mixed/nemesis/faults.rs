//! The partitions and crashes that strike during a change.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use crate::db::Member;
use crate::db::status::Role;
use crate::net::{Cut, Rules};
use crate::operator::history::{Action, Outcome};
use crate::operator::mixed::Site;

/// Longer than an election, and than the deadline of a request.
const FAULT_DURATION: Duration = Duration::from_secs(4);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const ELECTION_POLL: Duration = Duration::from_millis(250);
/// The switch counts the dropped packets under this name.
const COUNTER: &str = "mixed";

/// The leader is that of the first broker group.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    SplitBrokerGroups,
    /// Clients still reach it, but no other server does.
    IsolateLeader,
    /// Neither clients nor the NameServer reach the second broker group, but the first one does.
    HideSecond,
    KillLeader,
    KillSecond,
}

pub(super) const FAULTS: [Fault; 5] = [
    Fault::SplitBrokerGroups,
    Fault::IsolateLeader,
    Fault::HideSecond,
    Fault::KillLeader,
    Fault::KillSecond,
];

pub(super) struct Faults<'a> {
    site: Site<'a>,
    rules: Rules,
}

impl<'a> Faults<'a> {
    pub(super) fn new(site: Site<'a>) -> Result<Self> {
        Ok(Self { site, rules: Rules::build()? })
    }

    /// Injects the fault after `delay`, and heals it.
    pub(super) async fn inject(&self, fault: Fault, delay: Duration) -> Result<()> {
        let Site { cluster, second, .. } = self.site;
        sleep(delay).await;

        match fault {
            Fault::SplitBrokerGroups => {
                self.partition(fault, second, cluster.nodes.iter().map(|node| node.address))
                    .await?;
            }
            Fault::IsolateLeader => {
                let servers = cluster.members().chain([second]).map(|node| node.address);
                self.partition(fault, self.leader().await?, servers).await?;
            }
            Fault::HideSecond => {
                let others = [cluster.switch.here(), cluster.nameservers[0].address];
                self.partition(fault, second, others.into_iter()).await?;
            }
            Fault::KillLeader => self.restart(self.leader().await?).await,
            Fault::KillSecond => self.restart(second).await,
        }
        Ok(())
    }

    async fn partition(
        &self,
        fault: Fault,
        node: &Member,
        others: impl Iterator<Item = Ipv4Addr>,
    ) -> Result<()> {
        let dropped_before = self.dropped_packets()?;
        let cuts = others.flat_map(|other| Cut::between(node.address, other));

        self.rules.set(0, COUNTER, cuts.collect())?;
        sleep(FAULT_DURATION).await;
        self.rules.clear()?;

        let outcome = if self.dropped_packets()? > dropped_before {
            Outcome::Ok
        } else {
            Outcome::Failed("no packet was dropped".to_owned())
        };
        let what = format!("{fault:?} at {} for {FAULT_DURATION:?}", node.name);
        self.site.mqadmin.history.record_action(Action::Partition, what, outcome);
        Ok(())
    }

    fn dropped_packets(&self) -> Result<u64> {
        Ok(self.rules.dropped()?.get(COUNTER).copied().unwrap_or(0))
    }

    async fn restart(&self, node: &Member) {
        node.kill();
        sleep(FAULT_DURATION).await;
        node.start();

        let what = format!("kill {} for {FAULT_DURATION:?}", node.name);
        self.site.mqadmin.history.record_action(Action::Restart, what, Outcome::Ok);
    }

    async fn leader(&self) -> Result<&'a Member> {
        let leads = |node: &&Member| node.status().is_ok_and(|status| status.role == Role::Leader);

        let since = Instant::now();
        loop {
            if let Some(leader) = self.site.cluster.nodes.iter().find(leads) {
                return Ok(leader);
            }
            ensure!(since.elapsed() < ELECTION_TIMEOUT, "no leader within {ELECTION_TIMEOUT:?}");
            sleep(ELECTION_POLL).await;
        }
    }
}
