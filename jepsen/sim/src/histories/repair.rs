//! The manual's way back, from any state to one active region and its standby.

use std::sync::Arc;
use std::time::Duration;

use proto::standby_rpc::Standing;
use raft::Regions;
use tonic::Code;

use super::Checked;
use super::cluster::Cluster;
use super::commands::{Command, Verb};
use super::machine::{Machine, Process, Region, Settings};

/// How long the operator waits for a leader before it issues a command.
const LEADER_TIMEOUT: Duration = Duration::from_secs(16);
const MAX_ROUNDS: usize = 60;
/// A rejoin is repeated this often before the operator follows the advice in its refusal.
const PATIENT_ROUNDS: usize = 15;
const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// A wiped sole founder that restarts between its new id and its first entry has no address to ask.
fn knows_no_member(machine: &Machine) -> bool {
    let has_seeds = machine.data().rejoin_seeds.is_some();
    machine.settings == Settings::Founder { peers: 1 }
        && !has_seeds
        && machine.group().is_some_and(|group| group.status().last.is_none())
}

impl Cluster {
    /// Makes every machine that is not away a member that has caught up. Returns the leader, or
    /// `None` if neither region has enough replicas with data.
    pub(super) fn repair(&mut self) -> Checked<Option<Arc<Machine>>> {
        self.note("repairs both regions");
        self.ledger.set_idle(None);
        self.isolate(None);
        self.set_cut(false);
        for region in Region::BOTH {
            self.start_region(region);
        }

        for round in 1..=MAX_ROUNDS {
            self.wait_until(LEADER_TIMEOUT, |cluster| cluster.only_leader().is_some())?;
            let Some(leader) = self.only_leader() else {
                if self.restore_service()? {
                    continue;
                }
                return Ok(None);
            };

            let written = leader.data().state.writes.len();
            if self.wait_until(ROUND_INTERVAL, |cluster| cluster.all_follow(&leader, written))? {
                self.compare_states(&leader)?;
                return Ok(Some(leader));
            }

            let is_overdue = round.is_multiple_of(PATIENT_ROUNDS);
            for machine in self.machines.clone() {
                let is_refused = matches!(*machine.process(), Process::Refused);
                if is_refused || is_overdue && knows_no_member(&machine) {
                    self.wipe(&machine);
                }
                self.start(&machine);
            }
            for region in Region::BOTH {
                let refusals = self.rejoin(region)?;
                let must_resume = refusals.iter().any(|text| text.contains("resumeRegion"));
                if must_resume && is_overdue {
                    drop(self.issue(Command::new(Verb::Resume, leader.region))?);
                }
            }
            self.add_learners(&leader)?;
        }
        self.violated("the manual's commands do not bring every replica back")
    }

    /// Runs `exportLostMessages` and `rejoinStandby`, and returns the refusals.
    pub(super) fn rejoin(&mut self, region: Region) -> Checked<Vec<String>> {
        let mut refusals = Vec::new();
        for machine in self.machines_in(region) {
            let is_ready = match machine.standing() {
                Some(Standing::Superseded) => self.export(&machine)?,
                standing => standing == Some(Standing::Promoting),
            };
            if !is_ready {
                continue;
            }

            match self.call(&machine, async |group| Regions::of(&group).rejoin_seeds())? {
                Ok(seeds) => {
                    self.journal.note(&machine, "rejoins");
                    self.journal.count("rejoinStandby");
                    self.end_process(&machine);
                    machine.erase();
                    machine.data().rejoin_seeds = Some(seeds);
                    self.start(&machine);
                }
                Err(status) => {
                    self.journal.note(&machine, status.message());
                    refusals.push(status.message().to_owned());
                }
            }
        }
        Ok(refusals)
    }

    /// Returns false if the export must be repeated later.
    fn export(&mut self, machine: &Machine) -> Checked<bool> {
        let lost =
            match self.call(machine, async |group| Regions::of(&group).lost_entries().await)? {
                Ok(lost) => lost,
                Err(status) if matches!(status.code(), Code::Unavailable | Code::Cancelled) => {
                    self.journal.note(machine, status.message());
                    return Ok(false);
                }
                Err(status) => {
                    return self
                        .violated(format_args!("{machine} cannot export: {}", status.message()));
                }
            };

        let mut writes = machine.data().state.writes.clone();
        writes.retain(|write| write.position >= lost.start.0 && write.stamp >= lost.since.0);
        self.journal.note(machine, format_args!("exports {} writes", writes.len()));
        if !writes.is_empty() {
            self.journal.count("exportLostMessages");
        }
        self.ledger.account_for(writes.iter().map(|write| write.id));
        Ok(true)
    }

    fn only_leader(&self) -> Option<Arc<Machine>> {
        let leader = self.leader_in(Region::East).xor(self.leader_in(Region::West));
        leader.filter(|leader| self.serves(leader.region))
    }

    /// Whether each machine is the only member at its address, and has applied the leader's next
    /// write after the first `written`.
    fn all_follow(&self, leader: &Machine, written: usize) -> bool {
        let Some(next) = leader.data().state.writes.get(written).copied() else { return false };
        let members = leader.data().state.membership().nodes;

        let mut present = self.machines.iter().filter(|machine| self.away != Some(machine.number));
        present.all(|machine| {
            let is_active = machine.region == leader.region;
            let standing = if is_active { Standing::Active } else { Standing::Standby };
            let here = members.iter().filter(|member| member.raft_addr == machine.address);
            machine.standing() == Some(standing)
                && here.count() == 1
                && machine.data().held.contains(&next.id)
        })
    }

    fn compare_states(&self, leader: &Machine) -> Checked {
        let expected = leader.data().state.writes.clone();
        for machine in self.machines.iter().filter(|machine| !machine.is_down()) {
            let writes = &machine.data().state.writes;
            if !expected.starts_with(writes) && !writes.starts_with(&expected) {
                return self.violated(format_args!("{machine} has other writes than its leader"));
            }
        }
        Ok(())
    }
}
