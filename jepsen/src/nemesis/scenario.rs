//! Scenarios: named fault sequences that random schedules rarely produce.
//!
//! Each scenario verifies that its target condition occurred and records that in the history. A run
//! in which it did not is inconclusive.

mod backlog;
mod damage;
mod filler;
mod leaders;
mod members;
mod power;
mod queries;
mod scene;

use std::sync::Arc;

use anyhow::{Context, Result};

use super::{Class, Tools};
use crate::history::Observation;
use scene::Scene;

pub use backlog::BACKLOG_SETTINGS;
pub use filler::RETENTION;

/// The prefix of scenario names in `--nemesis`.
pub const PREFIX: &str = "scenario:";

macro_rules! scenarios {
    ($($(#[doc = $doc:literal])+ $scenario:ident = $name:literal, $nodes:literal, [$($class:ident),*], $play:path;)*) => {
        /// A sequence of faults.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Scenario {
            $($(#[doc = $doc])+ $scenario,)*
        }

        impl Scenario {
            pub const ALL: &[Self] = &[$(Self::$scenario),*];

            /// The name in `--nemesis`, without [`PREFIX`].
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$scenario => $name),* }
            }

            /// A one-sentence description.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$scenario => concat!($($doc),+)),* }
            }

            /// The minimum number of nodes.
            #[must_use]
            pub fn nodes(self) -> u8 {
                match self { $(Self::$scenario => $nodes),* }
            }

            /// The fault classes that it uses.
            #[must_use]
            pub fn classes(self) -> &'static [Class] {
                match self { $(Self::$scenario => &[$(Class::$class),*]),* }
            }

            async fn play(self, scene: &mut Scene) -> Result<bool> {
                match self { $(Self::$scenario => Box::pin($play(scene)).await),* }
            }
        }
    };
}

scenarios! {
    /// Partitions one node and cuts another's power. These two then form a majority without the
    /// node that has all entries.
    PartKill = "nats-part-kill", 3, [PartOne, Power], power::part_kill;
    /// Like nats-part-kill, with pauses instead of partitions.
    PauseKill = "nats-pause-kill", 3, [Pause, Power], power::pause_kill;
    /// Partitions the leader while clients read from it and write to its successor.
    StaleLeader = "stale-leader", 3, [PartLeader], leaders::stale;
    /// Pauses the leader until another is elected, then resumes it and reads from it at once.
    PauseLease = "pause-lease", 3, [Pause], leaders::pause_lease;
    /// Cuts a voter's power just after an election, twice.
    VoteAmnesia = "vote-amnesia", 3, [Kill, Power], power::vote_amnesia;
    /// Keeps a follower down until it needs a snapshot, then makes it the leader.
    SnapshotLag = "snapshot-lag", 3, [Kill], damage::snapshot_lag;
    /// Flips a bit in the middle of a follower's log, then makes it the leader.
    FlipThenElect = "bitflip-then-elect", 3, [FlipLog], damage::flip_then_elect;
    /// Forms a majority from a replica that truncated its corrupt log and one that was partitioned.
    /// No leader may be elected until the node with all entries returns.
    DamagedVoter = "damaged-voter", 3, [PartOne, Kill], damage::damaged_voter;
    /// Cuts the power of all nodes after the log has purged its oldest segments.
    PurgeThenPower = "purge-then-power", 3, [PowerAll], power::after_purge;
    /// Leaves a backlog that outlives its retention time, until other traffic has left gaps in the
    /// log. A follower gets them with a snapshot, all nodes lose power, and the backlog is read.
    Backlog = "backlog", 3, [Kill, PowerAll], backlog::outlives_traffic;
    /// Fails a sync of the log, then cuts the power.
    Fsyncgate = "fsyncgate", 3, [ErrorSync, Power], damage::fsyncgate;
    /// Fills the leader's disk, then frees the space.
    FullRecovers = "enospc-recover", 3, [Full], damage::full_recovers;
    /// Partitions one of five nodes, kills three, and removes a fourth.
    MemberPartKill = "member-part-kill", 5, [PartOne, Kill, Remove], members::part_kill;
    /// Cuts each node's power in turn under load, for three rounds.
    RollingPower = "rolling-power", 3, [Power], power::rolling;
    /// Transfers leadership twice in a row, and kills the previous leader.
    TransferKill = "double-transfer-kill", 3, [Kill], leaders::transfer_kill;
    /// Moves a follower's clock five minutes ahead, then makes it the leader.
    ClockLead = "clock-jump-lead", 3, [ClockBump], leaders::clock_lead;
    /// Cuts the power of all nodes, and again during their recovery.
    PowerTwice = "all-power-twice", 3, [PowerAll], power::twice;
    /// Demotes and promotes voters repeatedly, with snapshots in between.
    ReconfStorm = "reconf-storm", 3, [Demote, Backup], members::storm;
}

impl Scenario {
    #[must_use]
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|scenario| scenario.name() == name)
    }

    /// Whether it purges the clients' messages. Only a workload that does not read them can be
    /// checked.
    #[must_use]
    pub fn cuts_log(self) -> bool {
        matches!(self, Self::SnapshotLag | Self::PurgeThenPower)
    }

    /// The workloads that would reveal its anomalies.
    #[must_use]
    pub fn workload(self) -> &'static str {
        match self {
            _ if self.cuts_log() => "meta",
            // The backlog must not share a run with the scenarios that evict unread messages.
            Self::Backlog => "offset",
            // Time determines when messages are due and when leases expire.
            Self::ClockLead => "delay+queue",
            // Five nodes leave no capacity for more on a small machine.
            Self::MemberPartKill => "log",
            _ => "log+offset",
        }
    }

    /// The name of the history's counter for the scenario's condition.
    #[must_use]
    pub fn proof(self) -> String {
        format!("{PREFIX}{}", self.name())
    }
}

/// Runs the scenarios in sequence, each on a healthy cluster.
pub async fn play(tools: &Arc<Tools>, scenarios: &[Scenario]) -> Result<()> {
    let mut scene = Scene::new(tools);
    for scenario in scenarios {
        scene.wait_until_ready().await?;
        let played = scenario.play(&mut scene).await;
        // Heal any faults that it left, even if it failed.
        let healed = scene.heal_all().await;
        let occurred = played.with_context(|| scenario.proof())?;
        healed?;
        let count = u64::from(occurred);
        tools.recorder.observe(Observation::Count { what: scenario.proof(), count });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_scenario_is_found_by_its_name() {
        for scenario in Scenario::ALL {
            assert_eq!(Scenario::of(scenario.name()), Some(*scenario));
            assert!(!scenario.classes().is_empty());
        }
        assert_eq!(Scenario::ALL.len(), 18);
        assert_eq!(Scenario::of("earthquake"), None);
    }
}
