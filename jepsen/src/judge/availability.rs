//! Measures the write downtime of each fault and checks it against its bound.

use serde::{Deserialize, Serialize};

use crate::history::{Call, Observation, Op};
use crate::judge::latency::Latencies;
use crate::judge::{Band, Case, Finding, Kind, MS, standstill};

/// Above this, the machine that measured was too busy for figures of time to mean anything.
const WAKE_UP_US_MAX: u64 = 100_000;

/// How long after a cut was mended a connection may still be silent: TCP tries again in intervals that
/// double. A fault that then takes the others away costs more than it would alone.
const SILENT: u64 = 2_000 * MS;

/// How long after its files were damaged a node may still find that out, and start over: it is away
/// once more for that.
const FOUND: u64 = 5_000 * MS;

/// How long nobody may be able to send where nothing tighter is promised: until another one leads.
const ELECTED_MS: u64 = 3_500;

/// What ends a leader's process, or its lead, beside what has figures of its own.
const ENDS_LEADERS: &[&str] = &["power", "torn", "eio", "member", "bitflip", "truncate"];

/// What everything may take longer where each write goes through a program that can tear it.
const TORN_SLACK_MS: u64 = 500;

/// How often somebody has to be woken before another one leads.
const WAKE_UPS: u64 = 4;

/// By how much this machine woke up the run's own process too late, in µs.
fn woken_late(case: &Case<'_>) -> u64 {
    let told = case.record.observations.iter().filter_map(|seen| match seen.what {
        Observation::Calibration { p99_us } => Some(p99_us),
        _ => None,
    });
    told.max().unwrap_or(0)
}

/// Whether figures of time mean nothing.
pub(crate) fn is_busy(case: &Case<'_>) -> bool {
    WAKE_UP_US_MAX < woken_late(case)
}

/// What one fault cost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub fault: u64,
    pub class: String,
    pub targets: Vec<String>,
    pub leader: bool,
    /// Time of its beginning since the start of the run, in ms.
    pub at_ms: u64,
    /// The longest time between two successful sends around it, in ms; where it took a majority away,
    /// from its end on.
    pub gap_ms: u64,
    /// Successful sends while it lasted.
    pub sends: u64,
    /// What the slowest of a hundred sends took meanwhile, in percent of what it took while nothing was
    /// broken; absent where there were too few of either.
    #[serde(default)]
    pub slower_percent: Option<u64>,
    /// What the gap may be, in ms, where there is a promise for this fault.
    pub allowed_ms: Option<u64>,
    /// Nothing else was broken meanwhile: what several faults at once may cost is not promised.
    #[serde(default)]
    pub alone: bool,
}

/// The gap that a fault may cause, in ms. `None` where nothing is promised.
fn allowed(band: &Band) -> Option<u64> {
    let is = |name: &str| band.class == name || band.class.starts_with(&format!("{name}-"));
    match band.leader {
        // From its end on, when everybody is back.
        _ if band.majority => Some(ELECTED_MS),
        true if is("kill") || is("moment") => Some(1_500),
        true if is("pause") || is("part") || is("stale") => Some(3_500),
        true if is("restart") || is("transfer") || is("upgrade") => Some(200),
        true if is("fsfreeze") => Some(6_000),
        // The new leader has to be elected, whatever ended the old one.
        true if ENDS_LEADERS.iter().any(|class| is(class)) => Some(ELECTED_MS),
        // It may lead on, slowly or without room.
        true => None,
        false if is("kill") || is("pause") || is("part") || is("restart") => Some(500),
        false if is("fsfreeze") || is("slow") => Some(500),
        // Brokers serve without them, and who is connected does not ask them.
        false if is("ns") => Some(500),
        false => None,
    }
}

/// How long a fault may still take somebody away after it was healed.
fn aftermath(band: &Band) -> u64 {
    let is = |name: &str| band.class.starts_with(name);
    match () {
        () if is("part") => SILENT,
        () if is("bitflip") || is("truncate") => FOUND,
        () => 0,
    }
}

/// Whether a client sends as part of its work. Between the end of that and the sentinels, nobody does.
fn is_work(op: &Op) -> bool {
    match &op.call {
        Call::Send { ids, .. } => !ids.iter().any(|id| id.is_sentinel()),
        Call::Prepare { .. } => true,
        _ => false,
    }
}

/// When somebody last tried to send: who does not try cannot fail.
fn tried_until(case: &Case<'_>) -> u64 {
    case.record.ops.iter().filter(|op| is_work(op)).map(|op| op.began).max().unwrap_or(0)
}

/// What each fault of a run cost.
#[must_use]
pub fn recoveries(case: &Case<'_>) -> Vec<Recovery> {
    let sends = || case.record.ops.iter().filter(|op| op.is_ok() && is_work(op));
    let mut sent: Vec<u64> = sends().map(|op| op.ended).collect();
    sent.sort_unstable();
    let latencies = Latencies::of(sends());
    let calm = sends().filter(|op| case.timeline.calm(op.began, op.ended).is_some());
    let usual = Latencies::of(calm).p99(0..u64::MAX);
    let slower_percent = |band: &Band| {
        let meanwhile = latencies.p99(band.began..band.healed.unwrap_or(band.settled))?;
        (100 * meanwhile).checked_div(usual?)
    };
    let tried_until = tried_until(case);
    let all = &case.timeline.bands;
    let next = |band: &Band| all.iter().map(|b| b.began).find(|began| band.settled <= *began);
    let bands = all.iter().filter(|band| band.installed.is_some());
    bands
        .map(|band| Recovery {
            alone: is_alone(case, band),
            slower_percent: slower_percent(band),
            ..recovery(band, next(band), &sent, tried_until)
        })
        .collect()
}

/// Whether no other fault reached into the time of this one.
fn is_alone(case: &Case<'_>, own: &Band) -> bool {
    let until = |b: &Band| b.settled.max(b.healed.unwrap_or(0).saturating_add(aftermath(b)));
    let overlaps = |b: &&Band| b.began < own.settled && own.began < until(b);
    case.timeline.bands.iter().filter(overlaps).count() == 1 && !joined_by_damage(case, own)
}

/// `next`: when the first fault after this one began, whose doing it is what stops from then on.
fn recovery(band: &Band, next: Option<u64>, sent: &[u64], tried_until: u64) -> Recovery {
    // Who takes everybody away is measured by how long it takes to come back.
    let began = if band.majority { band.healed.unwrap_or(band.began) } else { band.began };
    let until = band.settled.min(tried_until.max(began));
    let first = sent.partition_point(|at| *at < began);
    let last = sent.partition_point(|at| *at <= until);
    // The send after the fault bounds a gap that reaches over its end. What was stopped before it
    // began is not its doing.
    let (mut since, mut gap) = (began, 0);
    for at in &sent[first..(last + 1).min(sent.len())] {
        gap = gap.max(next.map_or(*at, |next| next.min(*at)) - since);
        since = *at;
    }
    if last == sent.len() {
        // Nothing succeeded after it: the gap lasts as long as anybody tried.
        gap = gap.max(tried_until.min(next.unwrap_or(u64::MAX)).saturating_sub(since));
    }
    Recovery {
        fault: band.fault,
        class: band.class.clone(),
        targets: band.targets.clone(),
        leader: band.leader,
        at_ms: band.began / MS,
        gap_ms: gap / MS,
        sends: (last - first) as u64,
        allowed_ms: allowed(band),
        slower_percent: None,
        alone: false,
    }
}

/// Whether another node than those that were hit was away meanwhile, because it had found its state
/// damaged: an earlier fault may show at any time.
fn joined_by_damage(case: &Case<'_>, band: &Band) -> bool {
    let seen = &case.record.observations;
    let back = |since: u64| {
        let ready = seen.iter().find(|one| since < one.time && one.what == Observation::Ready {});
        ready.map_or(u64::MAX, |one| one.time)
    };
    seen.iter().any(|one| {
        matches!(&one.what, Observation::StartsOver { node } if !band.targets.contains(node))
            && one.time <= band.settled
            && band.began <= back(one.time)
    })
}

pub(crate) fn check(case: &Case<'_>) -> Finding {
    let mut finding = Finding::default();
    let (busy, late) = (is_busy(case), woken_late(case).min(WAKE_UP_US_MAX));
    // Who hands over or elects is woken several times in a row, each time so late.
    let torn = case.timeline.bands.iter().any(|band| band.class.starts_with("torn"));
    let slack = WAKE_UPS * late / 1000 + if torn { TORN_SLACK_MS } else { 0 };
    let recoveries = recoveries(case);
    for recovery in recoveries.iter().filter(|recovery| recovery.alone) {
        let too_long = |allowed: &u64| allowed + slack < recovery.gap_ms;
        let Some(allowed) = recovery.allowed_ms.filter(too_long) else { continue };
        if busy {
            finding.doubt("the machine was too busy to judge times of recovery");
            break;
        }
        let band = case.timeline.bands.iter().find(|b| b.fault == recovery.fault);
        finding.add_at(Kind::SlowRecovery, band.into_iter().flat_map(|b| b.events.clone()), || {
            let Recovery { class, targets, gap_ms, .. } = recovery;
            format!("{class} of {targets:?} stopped sends for {gap_ms} ms, {allowed} are allowed")
        });
    }
    standstill::check(case, &mut finding);
    super::readiness::check(case, &mut finding);
    if let Some(longest) = recoveries.iter().map(|r| r.gap_ms).max() {
        finding.counts.insert("longest gap between sends in ms".into(), longest);
    }
    let served = served(case);
    finding.counts.insert("seconds with a majority".into(), served.asked);
    finding.counts.insert("seconds with a majority and a send".into(), served.sent);
    finding.counts.insert("seconds that a fault may cost".into(), served.excused);
    finding
}

/// Seconds in which a majority was up.
struct Served {
    asked: u64,
    /// Of these, with a send.
    sent: u64,
    /// Of the others, those in which the leader had been taken away for no longer than is promised.
    excused: u64,
}

fn served(case: &Case<'_>) -> Served {
    const SECOND: u64 = 1_000 * MS;
    let seconds = usize::try_from(tried_until(case) / SECOND).unwrap_or(0);
    let mut some = vec![false; seconds];
    let mut counts = vec![true; seconds];
    for op in case.record.ops.iter().filter(|op| op.is_ok() && is_work(op)) {
        if let Some(bin) = usize::try_from(op.ended / SECOND).ok().and_then(|s| some.get_mut(s)) {
            *bin = true;
        }
    }
    for band in case.timeline.bands.iter().filter(|b| b.majority) {
        let to = band.settled.min(case.record.end) / SECOND;
        for second in band.began / SECOND..=to {
            if let Some(bin) = usize::try_from(second).ok().and_then(|s| counts.get_mut(s)) {
                *bin = false;
            }
        }
    }
    let mut excused = vec![false; seconds];
    for band in case.timeline.bands.iter().filter(|b| b.leader) {
        let Some(allowed) = allowed(band) else { continue };
        let to = band.installed.unwrap_or(band.began) + allowed * MS;
        for second in band.began / SECOND..=to / SECOND {
            if let Some(bin) = usize::try_from(second).ok().and_then(|s| excused.get_mut(s)) {
                *bin = true;
            }
        }
    }
    let mut served = Served { asked: 0, sent: 0, excused: 0 };
    for ((sent, excused), _) in some.iter().zip(&excused).zip(&counts).filter(|(_, c)| **c) {
        served.asked += 1;
        served.sent += u64::from(*sent);
        served.excused += u64::from(!sent && *excused);
    }
    served
}
