//! The commands that make a region active, issued as `mqadmin` issues them.

use std::sync::Arc;
use std::time::Duration;

use proto::standby_rpc::{PromoteRequest, Standing, SwitchRequest};
use raft::Group;
use raft::Regions;
use tonic::{Code, Status};

use super::Checked;
use super::cluster::Cluster;
use super::machine::{Machine, Region};
use super::state::failover_commands;

/// How long a command is repeated while its refusal may be transient.
const RETRY_FOR: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const MAX_REDIRECTS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verb {
    Promote,
    Switch,
    Resume,
}

impl Verb {
    fn name(self) -> &'static str {
        match self {
            Verb::Promote => "promoteStandby",
            Verb::Switch => "switchToStandby",
            Verb::Resume => "resumeRegion",
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Command {
    pub(super) verb: Verb,
    pub(super) region: Region,
    pub(super) force: bool,
    pub(super) dry_run: bool,
}

pub(super) type Verdict = Result<(), Status>;

impl Command {
    pub(super) fn new(verb: Verb, region: Region) -> Command {
        Command { verb, region, force: false, dry_run: false }
    }

    /// Returns the id of the node that must be asked instead, or 0.
    async fn execute(self, group: Group<()>) -> Result<u64, Status> {
        let regions = Regions::of(&group);
        if self.verb == Verb::Switch {
            let request = SwitchRequest { force: self.force, dry_run: self.dry_run };
            return regions.switch(request).await.map(|_| 0);
        }

        let request = PromoteRequest { force: self.force, dry_run: self.dry_run };
        let response = if self.verb == Verb::Promote {
            regions.promote(request, failover_commands()).await?
        } else {
            regions.resume(request, failover_commands()).await?
        };
        Ok(response.longer_node_id)
    }
}

impl Cluster {
    /// The running replica with the longest log. A superseded one comes last, but `resumeRegion`
    /// prefers it to a standby.
    pub(super) fn replica_to_ask(&self, command: Command) -> Option<Arc<Machine>> {
        let machines = self.machines_in(command.region).into_iter();
        machines.filter(|machine| machine.group().is_some()).max_by_key(|machine| {
            let replica = machine.replica();
            let last = replica.last.map(|last| (last.term, last.index));
            let preference = match replica.standing() {
                Standing::Standby if command.verb == Verb::Resume => 0,
                Standing::Superseded => 1,
                _ => 2,
            };
            (replica.is_complete, preference, last)
        })
    }

    pub(super) fn issue(&mut self, command: Command) -> Checked<Verdict> {
        let name = command.verb.name();
        let force = if command.force { " --force" } else { "" };
        let dry_run = if command.dry_run { " --dryRun" } else { "" };
        self.note(format_args!("{name}{force}{dry_run} in {:?}", command.region));

        let had_leader = self.leader_in(command.region).is_some();
        let deadline = self.now() + RETRY_FOR;
        let is_transient =
            |status: &Status| matches!(status.code(), Code::Aborted | Code::Unavailable);
        let mut verdict = self.ask(command)?;
        while verdict.as_ref().is_err_and(is_transient) && self.now() < deadline {
            self.wait(RETRY_INTERVAL)?;
            verdict = self.ask(command)?;
        }

        match &verdict {
            Ok(()) => self.note("done"),
            Err(status) => self.note(format_args!("{:?}: {}", status.code(), status.message())),
        }
        if verdict.is_ok() && !command.dry_run {
            self.disturbed_at = self.now();
            if !had_leader || command.verb == Verb::Resume {
                self.journal.count(name);
            }
        }
        Ok(verdict)
    }

    /// Sends the command to any replica of its region, as a second operator would.
    pub(super) fn issue_in_background(&mut self, command: Command) -> Checked {
        let machine = self.pick(&self.machines_in(command.region));
        self.note(format_args!("{command:?} on {machine}, in the background"));
        let spawn = async move |group| {
            tokio::spawn(command.execute(group));
            Ok(())
        };
        self.call(&machine, spawn).map(drop)
    }

    fn ask(&mut self, command: Command) -> Checked<Verdict> {
        let mut next = self.replica_to_ask(command);
        for _ in 0..MAX_REDIRECTS {
            let Some(machine) = next else {
                return Ok(Err(Status::not_found("no replica responds; start the region")));
            };
            let longer = match self.call(&machine, |group| command.execute(group))? {
                Ok(0) => return Ok(Ok(())),
                Ok(longer) => longer,
                Err(status) => return Ok(Err(status)),
            };

            let mut machines = self.machines_in(command.region).into_iter();
            next = machines.find(|machine| machine.replica().node_id == longer);
        }
        self.violated("the replicas redirect a command in a circle")
    }
}
