//! An operator who wants a region to serve, and does whatever the refusals advise.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::standby_rpc::Standing;
use raft::Regions;

use super::Checked;
use super::cluster::Cluster;
use super::commands::{Command, Verb, Verdict};
use super::machine::Region;

/// How many refusals may precede a success.
const MAX_REFUSALS: usize = 7;
/// A dry run is compared with its command once nothing has happened for this long.
const STEADY_AFTER: Duration = Duration::from_secs(5);
/// How soon a region must acknowledge a write after a command has succeeded.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Advice {
    Force,
    Use(Verb),
    Rejoin,
    Start,
    Repeat,
    SettleLearner,
    Restore,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Serves,
    MustRejoin,
    TooFewCopies,
}

const KEYWORDS: [(&str, Advice); 9] = [
    ("--force", Advice::Force),
    ("promotestandby", Advice::Use(Verb::Promote)),
    ("switchtostandby", Advice::Use(Verb::Switch)),
    ("resumeregion", Advice::Use(Verb::Resume)),
    ("rejoinstandby", Advice::Rejoin),
    (" start ", Advice::Start),
    ("repeat", Advice::Repeat),
    ("promote or remove", Advice::SettleLearner),
    ("; restore", Advice::Restore),
];

/// The first advice in the text of a refusal.
fn advice_in(refusal: &str) -> Option<Advice> {
    let text = refusal.to_lowercase();
    let found = KEYWORDS.iter().filter_map(|(word, advice)| Some((text.find(word)?, *advice)));
    found.min_by_key(|(position, _)| *position).map(|(_, advice)| advice)
}

impl Cluster {
    /// Returns whether the region serves. It need not if too few of its replicas have data.
    pub(super) fn insist(&mut self, command: Command) -> Checked<bool> {
        self.isolate(None);
        let mut ending = self.follow_advice(command)?;
        if ending == Ending::MustRejoin && self.repair()?.is_some() {
            ending = self.follow_advice(command)?;
            if ending == Ending::MustRejoin {
                return self.violated("a region that has just rejoined is advised to rejoin");
            }
        }
        Ok(ending == Ending::Serves)
    }

    /// Promotes a region that has no clients. Returns false if the command is refused.
    pub(super) fn promote_unused(&mut self, region: Region) -> Checked<bool> {
        self.isolate(None);
        self.ledger.set_idle(Some(region));
        self.wait(2 * STEADY_AFTER)?;
        Ok(self.issue_after_dry_run(Command::new(Verb::Promote, region))?.is_ok())
    }

    /// Makes any region serve. Returns false if neither has enough replicas with data.
    pub(super) fn restore_service(&mut self) -> Checked<bool> {
        let first = self.pick(&Region::BOTH);
        for region in [first, first.other()] {
            if self.follow_advice(Command::new(Verb::Promote, region))? == Ending::Serves {
                return Ok(true);
            }
        }

        if Region::BOTH
            .into_iter()
            .any(|region| self.has_majority(Command::new(Verb::Promote, region)))
        {
            return self.violated("a region has a majority, but is advised to rejoin no leader");
        }
        Ok(false)
    }

    fn follow_advice(&mut self, mut command: Command) -> Checked<Ending> {
        let region = command.region;
        for _ in 0..=MAX_REFUSALS {
            let Err(refusal) = self.issue_after_dry_run(command)? else {
                return self.expect_service(region).map(|()| Ending::Serves);
            };
            let refusal = refusal.message();
            let Some(advice) = advice_in(refusal) else {
                return self.violated(format_args!("a refusal gives no advice: {refusal}"));
            };

            self.journal.count("refusals");
            match advice {
                Advice::Force => command.force = true,
                Advice::Use(verb) => command.verb = verb,
                Advice::Repeat => self.wait(STEADY_AFTER)?,
                Advice::SettleLearner => self.settle_learners(region.other())?,
                Advice::Rejoin => return Ok(Ending::MustRejoin),
                Advice::Start if command.verb == Verb::Switch => {
                    if !self.start_missing(region) {
                        return Ok(Ending::MustRejoin);
                    }
                }
                Advice::Start | Advice::Restore => {
                    if self.has_majority(command) {
                        return self.violated(format_args!("a majority is up, but: {refusal}"));
                    }
                    if !self.start_missing(region) {
                        self.note(format_args!("too few replicas in {region:?} have data"));
                        return Ok(Ending::TooFewCopies);
                    }
                }
            }
        }
        self.violated(format_args!("the advice does not make {region:?} serve"))
    }

    pub(super) fn expect_service(&mut self, region: Region) -> Checked {
        self.ledger.set_idle(None);
        let since = self.now();
        let serves = |cluster: &Cluster| cluster.ledger.has_acknowledged_since(region, since);
        if !self.wait_until(SERVICE_TIMEOUT, serves)? {
            return self.violated(format_args!("{region:?} should serve, but does not"));
        }
        Ok(())
    }

    fn issue_after_dry_run(&mut self, command: Command) -> Checked<Verdict> {
        self.wait((self.disturbed_at + STEADY_AFTER).saturating_sub(self.now()))?;
        let predicted = self.issue(Command { dry_run: true, ..command })?;
        let verdict = self.issue(command)?;

        match (&predicted, &verdict) {
            (Ok(()), Err(refusal)) => {
                self.violated(format_args!("only the dry run passes: {}", refusal.message()))
            }
            (Err(refusal), Ok(())) => {
                self.violated(format_args!("only the dry run refuses: {}", refusal.message()))
            }
            _ => Ok(verdict),
        }
    }

    /// Starts all machines of the region, also one that is away. Returns whether any was down.
    fn start_missing(&mut self, region: Region) -> bool {
        let was_down = self.machines_in(region).iter().any(|machine| machine.is_down());
        self.away.take_if(|number| region.numbers().contains(number));
        self.start_region(region);
        was_down
    }

    /// Whether most of the region's voters, or else of its standbys, run with a whole copy. They
    /// are those that the replica with the longest log knows.
    fn has_majority(&self, command: Command) -> bool {
        let Some(asked) = self.replica_to_ask(command) else { return false };
        let Some(group) = asked.group() else { return false };
        let mut members = Regions::of(&group).own_region();
        let voters: BTreeSet<u64> = if asked.standing() == Some(Standing::Superseded) {
            let sets = asked.data().state.membership().voters;
            sets.into_iter().flat_map(|set| set.node_ids).collect()
        } else {
            let voters = group.status().members.into_iter().filter(|member| member.voter);
            voters.map(|voter| voter.node_id.0).collect()
        };
        if members.keys().any(|id| voters.contains(id)) {
            members.retain(|id, _| voters.contains(id));
        }

        let whole = self.machines.iter().map(|machine| machine.replica()).filter(|replica| {
            replica.is_complete && members.get(&replica.node_id) == Some(&replica.raft_address)
        });
        2 * whole.count() > members.len()
    }
}
