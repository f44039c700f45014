//! The health checks of the overview. Each has a summary, and findings that say what to do.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use minijinja::{Value, context};
use proto::{Timestamp, clock::wall_now};

use super::{
    cluster::{Group, Replica},
    stats::{GroupTotals, LATE_MS},
};
use crate::{
    locale::{Text, text, tr},
    problem::Problem,
    view::format,
};

/// The threshold of the `CertificateExpiresSoon` alert.
const CERTIFICATE_WARNING_MS: u64 = 21 * 86_400_000;
/// The threshold of the `ReplicaBehind` alert.
const REPLICA_BEHIND_BYTES: u64 = 256 << 20;
/// The threshold of the `TierUploadLag` alert.
const UPLOAD_LAG_SECONDS: u64 = 300;
/// The summary of a check that has no data.
pub(super) const UNKNOWN: &str = "–";

/// In rising severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    /// Turned off, or not known.
    Neutral,
    Good,
    Warning,
    Critical,
}

impl Level {
    fn class(self) -> &'static str {
        ["", "good", "warn", "bad"][self as usize]
    }
}

pub(super) struct Check {
    name: &'static str,
    summary: String,
    level: Level,
    /// The page with the details; empty if they are on the overview.
    link: &'static str,
    findings: Vec<(Level, Text, &'static str)>,
}

impl Check {
    /// Without a summary it shows `otherwise`, and counts as neither passed nor failed.
    pub(super) fn new(name: &'static str, summary: Option<impl Display>, otherwise: &str) -> Self {
        let level = if summary.is_some() { Level::Good } else { Level::Neutral };
        let summary = summary.map_or_else(|| otherwise.to_owned(), |summary| summary.to_string());
        Self { name, summary, level, link: "", findings: Vec::new() }
    }

    pub(super) fn report(
        &mut self,
        level: Level,
        finding: &'static str,
        arguments: &[&dyn Display],
    ) {
        self.level = self.level.max(level);
        self.findings.push((level, text(finding, arguments), self.link));
    }
}

/// For the template: the `checks`, and their `findings`, the most severe first.
pub(super) fn to_value(checks: &[Check]) -> Value {
    let mut findings: Vec<_> = checks.iter().flat_map(|check| &check.findings).collect();
    findings.sort_by_key(|(level, ..)| Reverse(*level));
    let findings = findings.iter().map(|(level, text, link)| {
        context! { tone => level.class(), text => text.to_html(), link => *link }
    });
    let checks = checks.iter().map(|check| {
        context! { name => check.name, summary => &check.summary, tone => check.level.class() }
    });
    context! { findings => findings.collect::<Value>(), checks => checks.collect::<Value>() }
}

fn share(part: usize, all: usize) -> Option<Text> {
    (all > 0).then(|| text("{0} of {1}", &[&part, &all]))
}

pub(super) fn broker_groups(groups: &[Group]) -> Check {
    let replicas = replicas(groups);
    let up = replicas.iter().filter(|(_, replica)| replica.is_up()).count();
    let mut check = Check::new("Replicas up", share(up, replicas.len()), UNKNOWN);
    for group in groups {
        let name = group.name();
        if group.has_unreached_leader() {
            check.report(Level::Critical, "**The leader of {0} is not reached at its advertised address.** Requests cannot be forwarded to it.", &[&name]);
        } else if group.is_silent {
            check.report(Level::Critical, "**The leader of {0} does not respond.** The details need the permission Get on the cluster.", &[&name]);
        } else if group.leader().is_none() {
            check.report(
                Level::Critical,
                "**Broker group {0} has no leader.** It serves no sends or receives.",
                &[&name],
            );
        } else if !group.has_all_running() {
            check.report(Level::Warning, "**Broker group {0} is missing a replica.** Start or replace it before another fails.", &[&name]);
        } else if group.replication_lag() > REPLICA_BEHIND_BYTES {
            let lag = format::bytes(group.replication_lag());
            check.report(
                Level::Warning,
                "**A replica of {0} is {1} behind.** Check its disk and network.",
                &[&name, &lag],
            );
        }
    }
    check
}

/// Lags, conflicts and dead letters. With a failure, `groups` lacks the part of some broker group.
pub(super) fn consumers(
    groups: &[GroupTotals<'_>],
    conflicts: usize,
    failure: Option<&Problem>,
) -> [Check; 2] {
    let late = groups.iter().filter(|group| group.is_late()).count();
    let pending: u64 = groups.iter().map(|group| group.pending).sum();
    let known = |count: u64| failure.is_none().then(|| format::number(count));
    let mut lag = Check::new("Lagging consumer groups", known(late as u64), UNKNOWN);
    let mut letters = Check::new("Dead letters", known(pending), UNKNOWN);
    lag.link = "/groups?sort=-age";
    letters.link = "/dead-letters?sort=-pending";
    if let Some(problem) = failure {
        lag.report(
            Level::Warning,
            "**Lags and dead letters are incomplete:** {0}",
            &[&problem.message],
        );
    }
    if late > 0 {
        lag.report(
            Level::Warning,
            "**Consumer groups that lag by more than {0}: {1}.**",
            &[&format::span(LATE_MS), &late],
        );
    }
    if conflicts > 0 {
        lag.findings.push((
            Level::Warning,
            text(
                "**Conflicting subscriptions: {0}.** Messages wait until the members agree.",
                &[&conflicts],
            ),
            "/clients",
        ));
    }
    if pending > 0 {
        letters.report(
            Level::Warning,
            "**Dead letters that were not resent: {0}.**",
            &[&format::number(pending)],
        );
    }
    [lag, letters]
}

/// The checks that read the brokers' runtime tables. `own_expiry` is of this server's certificate.
pub(super) fn nodes(groups: &[Group], own_expiry: Option<Timestamp>) -> [Check; 5] {
    let all = replicas(groups);
    [
        transactions(groups),
        name_servers(&all),
        disks(&all),
        certificates(&all, own_expiry),
        backups(groups),
    ]
}

type Named<'a> = (String, &'a Replica);

fn replicas(groups: &[Group]) -> Vec<Named<'_>> {
    let all =
        groups.iter().flat_map(|group| group.replicas.iter().map(move |replica| (group, replica)));
    all.map(|(group, replica)| (format!("{}/{}", group.name(), replica.node.node_id), replica))
        .collect()
}

fn transactions(groups: &[Group]) -> Check {
    let parked: Option<u64> =
        groups.iter().map(|group| group.leader()?.number("transactionsParked")).sum();
    let mut check = Check::new("Parked transactions", parked.map(format::number), UNKNOWN);
    check.link = "/transactions?parked=on";
    if let Some(parked @ 1..) = parked {
        check.report(
            Level::Warning,
            "**Parked transactions: {0}.** Commit them or roll them back.",
            &[&parked],
        );
    }
    check
}

fn name_servers(replicas: &[Named<'_>]) -> Check {
    let mut brokers = BTreeMap::<(&str, &str), Vec<&str>>::new();
    for (name, replica) in replicas {
        replica.pairs("nameServers").for_each(|pair| brokers.entry(pair).or_default().push(name));
    }
    let addresses = |of: &BTreeMap<(&str, &str), _>| {
        of.keys().map(|pair| pair.0).collect::<BTreeSet<_>>().len()
    };
    let all = addresses(&brokers);
    brokers.retain(|(_, state), _| *state != "registered");
    let up = all - addresses(&brokers);
    let mut check = Check::new("NameServers up", share(up, all), UNKNOWN);
    for ((address, state), brokers) in brokers {
        let finding = match state {
            "refused" => "**NameServer {0} refuses to register** {1}. Their logs have the reason.",
            _ => "**NameServer {0} is unreachable** from {1}.",
        };
        let level = if up == 0 { Level::Critical } else { Level::Warning };
        check.report(level, finding, &[&address, &brokers.join(", ")]);
    }
    check
}

fn disks(replicas: &[Named<'_>]) -> Check {
    let fullest = replicas.iter().filter_map(|(_, replica)| replica.disk_ratio()).reduce(f64::max);
    let mut check =
        Check::new("Fullest disk", fullest.map(|ratio| format!("{:.0}%", ratio * 100.0)), UNKNOWN);
    for (status, level, finding) in [
        (
            "full",
            Level::Critical,
            "**Disks above `log.disk_full`:** {0}. Sends are refused if this is the leader's disk or a majority's.",
        ),
        (
            "high",
            Level::Warning,
            "**Disks above `log.disk_high`:** {0}. With a majority above it, consumed messages are deleted early, and then sends are refused.",
        ),
        (
            "filling",
            Level::Warning,
            "**Disks near `log.disk_high`:** {0}. Add space, shorten the retention, or clear the backlogs of consumer groups.",
        ),
    ] {
        let affected = replicas
            .iter()
            .filter(|(_, replica)| replica.entry("commitLogDiskStatus") == Some(status));
        let names: Vec<&str> = affected.map(|(name, _)| &**name).collect();
        if !names.is_empty() {
            check.report(level, finding, &[&names.join(", ")]);
        }
    }
    check
}

fn certificates(replicas: &[Named<'_>], own: Option<Timestamp>) -> Check {
    let mut servers = BTreeMap::<u64, BTreeSet<&str>>::new();
    for (name, replica) in replicas {
        let own = replica.entry("certificateExpiry").map(|time| (&**name, time));
        for (server, time) in replica.pairs("nameServerCertificateExpiry").chain(own) {
            if let Ok(time) = time.parse() {
                servers.entry(time).or_default().insert(server);
            }
        }
    }
    if let Some(time) = own {
        servers.entry(time.0).or_insert_with(|| [tr("this server")].into());
    }
    let now = wall_now().0;
    let first = servers.keys().next().copied();
    let mut check =
        Check::new("First certificate expiry", first.map(format::relative), tr("none configured"));
    for (time, names) in
        servers.into_iter().take_while(|expiry| expiry.0 < now + CERTIFICATE_WARNING_MS)
    {
        let (level, finding) = if time <= now {
            (
                Level::Critical,
                "**The certificate or CA of {0} expired at {1}.** Clients and nodes that verify it cannot connect.",
            )
        } else {
            (
                Level::Warning,
                "**The certificate or CA of {0} expires at {1}.** Replace the file; no restart is needed.",
            )
        };
        check.report(level, finding, &[&Vec::from_iter(names).join(", "), &format::time(time)]);
    }
    check
}

fn backups(groups: &[Group]) -> Check {
    let states: Vec<_> =
        groups.iter().map(|group| group.leader().and_then(Replica::backup_health)).collect();
    let is_used = states.iter().flatten().any(|state| *state != "off");
    let current = states.iter().filter(|state| **state == Some("current")).count();
    let otherwise = if states.contains(&None) { UNKNOWN } else { tr("off") };
    let mut check =
        Check::new("Current backups", share(current, groups.len()).filter(|_| is_used), otherwise);
    for (group, state) in groups.iter().zip(states) {
        let (level, finding) = match state {
            Some("failing") => (
                Level::Critical,
                "**The backup of {0} fails.** The error is shown with the broker group.",
            ),
            Some("behind" | "starting") => {
                (Level::Warning, "**The backup of {0} has no recent restore point.**")
            }
            Some("off") if is_used => (
                Level::Warning,
                "**Broker group {0} has no backup**, unlike others. Set `backup.url`.",
            ),
            _ => continue,
        };
        check.report(level, finding, &[&group.name()]);
    }
    check
}

/// `None` unless a replica has tiered storage.
pub(super) fn tiered_storage(groups: &[Group]) -> Option<Check> {
    let all = replicas(groups);
    all.iter().find_map(|(_, replica)| replica.entry("tierDamagedObjects"))?;
    let mut check = Check::new("Tiered storage", Some(tr("healthy")), UNKNOWN);
    for (name, replica) in &all {
        if let Some(error) = replica.entry("tierError").filter(|error| !error.is_empty()) {
            check.report(Level::Critical, "**Tiered storage fails on {0}:** {1}", &[name, &error]);
        }
    }
    for group in groups {
        let highest = |key| group.replicas.iter().filter_map(|replica| replica.number(key)).max();
        if let Some(count @ 1..) = highest("tierDamagedObjects") {
            check.report(
                Level::Critical,
                "**Missing or corrupt tiered objects of {0}: {1}.** Run `mqadmin verifyTier`.",
                &[&group.name(), &count],
            );
        }
        if let Some(lag) = highest("tierUploadLagSeconds").filter(|lag| *lag > UPLOAD_LAG_SECONDS) {
            check.report(
                Level::Warning,
                "**Uploads of {0} to tiered storage are {1} behind.** Its disks fill meanwhile.",
                &[&group.name(), &format::span(lag.saturating_mul(1000))],
            );
        }
    }
    match check.level {
        Level::Critical => check.summary = tr("failing").into(),
        Level::Warning => check.summary = tr("behind").into(),
        Level::Good | Level::Neutral => {}
    }
    Some(check)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_thresholds_are_those_of_the_alerts() {
        let alerts = include_str!("../../../docs/operations/alerts.yml");

        for (alert, comparison) in [
            (
                "CertificateExpiresSoon",
                format!("< {} * 86400\n", CERTIFICATE_WARNING_MS / 86_400_000),
            ),
            ("ReplicaBehind", format!("> {REPLICA_BEHIND_BYTES}\n")),
            ("TierUploadLag", format!("> {UPLOAD_LAG_SECONDS}\n")),
        ] {
            let rule = alerts.split("- alert: ").find(|rule| rule.lines().next() == Some(alert));
            assert!(rule.unwrap().contains(&comparison), "{alert}");
        }
    }
}
