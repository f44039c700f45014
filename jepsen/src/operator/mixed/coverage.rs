//! Makes a mixed run inconclusive if one of its features was never exercised.

use std::collections::BTreeSet;

use super::catalog::failing_groups;
use crate::operator::check::Verdict;
use crate::operator::failures::MAX_RETRIES;
use crate::operator::history::{Action, Event, Line, Mode, Outcome, Protocol};
use crate::operator::ledger::{Entry, Fate};

/// The actions that are no mqadmin commands, and must have succeeded too.
pub(super) const ACTIONS: [Action; 3] = [Action::Partition, Action::Restart, Action::ApacheUpdate];

const COMMANDS: &str = include_str!("commands.txt");

pub(super) fn check(history: &[Line], verdict: &mut Verdict) {
    let mut commands = BTreeSet::new();
    let mut checked = BTreeSet::new();
    let mut with_dead_letters = BTreeSet::new();
    for line in history {
        match &line.event {
            Event::Nemesis { what, outcome: Outcome::Ok, .. } => {
                let arguments = what.strip_prefix("mqadmin ");
                commands.extend(arguments.and_then(|arguments| arguments.split(' ').next()));
            }
            Event::Ledger(Entry::Check { protocol, .. }) => {
                checked.insert(*protocol);
            }
            Event::Ledger(Entry::Failed { group, attempt, .. }) if *attempt > MAX_RETRIES => {
                with_dead_letters.insert(group.as_str());
            }
            _ => {}
        }
    }

    for command in required_commands().filter(|command| !commands.contains(command)) {
        verdict.doubt(format!("mqadmin {command} never succeeded"));
    }
    for protocol in [Protocol::Grpc, Protocol::Remoting] {
        if !checked.contains(&protocol) {
            verdict.doubt(format!("no check resolved a transaction over {protocol:?}"));
        }
    }
    for mode in [Mode::Pop, Mode::Clustering] {
        let mut groups = failing_groups().filter(|group| group.mode == mode);
        if !groups.any(|group| with_dead_letters.contains(group.name)) {
            verdict.doubt(format!("no {mode:?} consumer produced a dead letter"));
        }
    }
    for fate in Fate::ALL {
        if !verdict.ledger.contains_key(&fate) {
            verdict.doubt(format!("no send had the fate {fate:?}"));
        }
    }
}

fn required_commands() -> impl Iterator<Item = &'static str> {
    let lines = COMMANDS.lines().filter_map(|line| line.strip_suffix(": in the run"));
    lines.flat_map(str::split_whitespace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operator::history::History;

    #[test]
    fn a_listed_command_counts_only_once_it_has_succeeded() {
        let is_missed_after = |outcome| {
            let history = History::new();
            history.record_action(Action::Purge, "mqadmin purgeMessages -t t".into(), outcome);

            let mut verdict = Verdict::new();
            check(&history.lines(), &mut verdict);
            verdict.to_string().contains("purgeMessages never succeeded")
        };

        assert!(is_missed_after(Outcome::Refused(String::new())));
        assert!(!is_missed_after(Outcome::Ok));
    }
}
