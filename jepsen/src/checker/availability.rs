//! Measures the write downtime of each fault and checks it against its bound.

use serde::{Deserialize, Serialize};

use crate::checker::latency::Latencies;
use crate::checker::{CheckContext, FaultInterval, Finding, Kind, MS, standstill};
use crate::history::{Call, Observation, Op};

/// The wake-up latency above which the machine is too busy for meaningful timings.
const WAKE_UP_US_MAX: u64 = 100_000;

/// How long a connection may stay stalled after a partition heals, because TCP backs off
/// exponentially. A fault of the other nodes in that time causes more downtime than it would alone.
const TCP_BACKOFF: u64 = 2_000 * MS;

/// How long after its files were corrupted a node may still detect that and reset its state, which
/// makes it unavailable again.
const CORRUPTION_DETECTION: u64 = 5_000 * MS;

/// The default bound on write downtime: the time to elect a new leader.
const ELECTION_MS: u64 = 3_500;

/// Fault classes that end a leader's process or leadership and have no bound of their own.
const ENDS_LEADERS: &[&str] = &["power", "torn", "eio", "member", "bitflip", "truncate"];

/// Extra time in runs whose writes go through the torn-write file system.
const TORN_SLACK_MS: u64 = 500;

/// Consecutive wake-ups that a leader change takes.
const WAKE_UPS: u64 = 4;

/// The p99 wake-up latency of the run's own process, in µs.
fn wake_up_latency(ctx: &CheckContext<'_>) -> u64 {
    let latencies = ctx.record.observations.iter().filter_map(|seen| match seen.what {
        Observation::Calibration { p99_us } => Some(p99_us),
        _ => None,
    });
    latencies.max().unwrap_or(0)
}

/// Whether the machine was too busy for meaningful timings.
pub(crate) fn is_busy(ctx: &CheckContext<'_>) -> bool {
    WAKE_UP_US_MAX < wake_up_latency(ctx)
}

/// The effect of one fault on sends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    pub fault: u64,
    pub class: String,
    pub targets: Vec<String>,
    pub leader: bool,
    /// The fault's start, in ms since the start of the run.
    pub at_ms: u64,
    /// The longest gap between successful sends around the fault, in ms. For a fault of a majority
    /// it is measured from the heal.
    pub gap_ms: u64,
    /// Successful sends during the fault.
    pub sends: u64,
    /// The p99 send latency during the fault, in percent of the p99 without faults. `None` if
    /// either has too few samples.
    #[serde(default)]
    pub slower_percent: Option<u64>,
    /// The bound on the gap, in ms, if this fault has one.
    pub allowed_ms: Option<u64>,
    /// No other fault overlapped this one. Overlapping faults have no bound.
    #[serde(default)]
    pub alone: bool,
}

/// The bound on the gap that a fault causes, in ms, if there is one.
fn allowed(band: &FaultInterval) -> Option<u64> {
    let is = |name: &str| band.class == name || band.class.starts_with(&format!("{name}-"));
    let is_any = |names: &[&str]| names.iter().any(|name| is(name));

    if band.majority {
        // Measured from the heal, when all nodes are back.
        return Some(ELECTION_MS);
    }

    if !band.leader {
        // `ns` is included because brokers and connected clients do not need the NameServers.
        let is_bounded = is_any(&["kill", "pause", "part", "restart", "fsfreeze", "slow", "ns"]);
        return is_bounded.then_some(500);
    }

    if is_any(&["kill", "moment"]) {
        Some(1_500)
    } else if is_any(&["pause", "part", "stale"]) {
        Some(3_500)
    } else if is_any(&["restart", "transfer", "upgrade"]) {
        Some(200)
    } else if is("fsfreeze") {
        Some(6_000)
    } else if ENDS_LEADERS.iter().any(|class| is(class)) {
        // A new leader must be elected.
        Some(ELECTION_MS)
    } else {
        // The leader may stay, with a slow or full disk.
        None
    }
}

/// How long a fault may still make a node unavailable after it has healed.
fn aftermath(band: &FaultInterval) -> u64 {
    let is = |name: &str| band.class.starts_with(name);
    match () {
        () if is("part") => TCP_BACKOFF,
        () if is("bitflip") || is("truncate") => CORRUPTION_DETECTION,
        () => 0,
    }
}

/// Whether an operation is a send of the workload. No client sends between the workload's end and
/// the sentinels.
fn is_workload_send(op: &Op) -> bool {
    match &op.call {
        Call::Send { ids, .. } => !ids.iter().any(|id| id.is_sentinel()),
        Call::Prepare { .. } => true,
        _ => false,
    }
}

/// The time of the workload's last send attempt, after which a gap is not downtime.
fn last_attempt(ctx: &CheckContext<'_>) -> u64 {
    ctx.record.ops.iter().filter(|op| is_workload_send(op)).map(|op| op.began).max().unwrap_or(0)
}

/// Measures each fault of a run.
#[must_use]
pub fn recoveries(ctx: &CheckContext<'_>) -> Vec<Recovery> {
    let sends = || ctx.record.ops.iter().filter(|op| op.is_ok() && is_workload_send(op));
    let mut sent: Vec<u64> = sends().map(|op| op.ended).collect();
    sent.sort_unstable();
    let latencies = Latencies::of(sends());
    let calm = sends().filter(|op| ctx.timeline.calm(op.began, op.ended).is_some());
    let usual = Latencies::of(calm).p99(0..u64::MAX);
    let slower_percent = |band: &FaultInterval| {
        let during = latencies.p99(band.began..band.healed.unwrap_or(band.settled))?;
        (100 * during).checked_div(usual?)
    };
    let last_attempt = last_attempt(ctx);
    let all = &ctx.timeline.bands;
    let next =
        |band: &FaultInterval| all.iter().map(|b| b.began).find(|began| band.settled <= *began);
    let bands = all.iter().filter(|band| band.installed.is_some());
    bands
        .map(|band| Recovery {
            alone: is_alone(ctx, band),
            slower_percent: slower_percent(band),
            ..recovery(band, next(band), &sent, last_attempt)
        })
        .collect()
}

/// Whether no other fault overlapped this one.
fn is_alone(ctx: &CheckContext<'_>, own: &FaultInterval) -> bool {
    let until =
        |b: &FaultInterval| b.settled.max(b.healed.unwrap_or(0).saturating_add(aftermath(b)));
    let overlaps = |b: &&FaultInterval| b.began < own.settled && own.began < until(b);
    ctx.timeline.bands.iter().filter(overlaps).count() == 1 && !overlaps_state_reset(ctx, own)
}

/// `next` is the start of the following fault, which accounts for any downtime from then on.
fn recovery(band: &FaultInterval, next: Option<u64>, sent: &[u64], last_attempt: u64) -> Recovery {
    // For a fault of a majority, only the time to recover counts.
    let began = if band.majority { band.healed.unwrap_or(band.began) } else { band.began };
    let until = band.settled.min(last_attempt.max(began));
    let first = sent.partition_point(|at| *at < began);
    let last = sent.partition_point(|at| *at <= until);
    // The first send after the fault ends a gap that outlasts it. Downtime before the fault does
    // not count.
    let mut since = began;
    let mut gap = 0;
    for at in &sent[first..(last + 1).min(sent.len())] {
        gap = gap.max(next.map_or(*at, |next| next.min(*at)) - since);
        since = *at;
    }
    if last == sent.len() {
        // No later send succeeded: the gap lasts until the last attempt.
        gap = gap.max(last_attempt.min(next.unwrap_or(u64::MAX)).saturating_sub(since));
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

/// Whether a node other than the targets was unavailable during the fault because it had found its
/// state corrupt. Earlier corruption may be detected at any time.
fn overlaps_state_reset(ctx: &CheckContext<'_>, band: &FaultInterval) -> bool {
    let seen = &ctx.record.observations;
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

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let busy = is_busy(ctx);
    let late = wake_up_latency(ctx).min(WAKE_UP_US_MAX);
    // A leadership transfer or an election takes several wake-ups, and each may be late.
    let torn = ctx.timeline.bands.iter().any(|band| band.class.starts_with("torn"));
    let slack = WAKE_UPS * late / 1000 + if torn { TORN_SLACK_MS } else { 0 };
    let recoveries = recoveries(ctx);
    for recovery in recoveries.iter().filter(|recovery| recovery.alone) {
        let too_long = |allowed: &u64| allowed + slack < recovery.gap_ms;
        let Some(allowed) = recovery.allowed_ms.filter(too_long) else { continue };
        if busy {
            finding.doubt("the machine was too busy to check recovery times");
            break;
        }
        let band = ctx.timeline.bands.iter().find(|b| b.fault == recovery.fault);
        finding.add_at(Kind::SlowRecovery, band.into_iter().flat_map(|b| b.events.clone()), || {
            let Recovery { class, targets, gap_ms, .. } = recovery;
            format!("{class} of {targets:?} stopped sends for {gap_ms} ms (limit {allowed})")
        });
    }
    standstill::check(ctx, &mut finding);
    super::readiness::check(ctx, &mut finding);
    if let Some(longest) = recoveries.iter().map(|r| r.gap_ms).max() {
        finding.counts.insert("longest gap between sends in ms".into(), longest);
    }
    let uptime = uptime(ctx);
    finding.counts.insert("seconds with a majority".into(), uptime.total);
    finding.counts.insert("seconds with a majority and a send".into(), uptime.sent);
    finding.counts.insert("seconds that a fault may cost".into(), uptime.excused);
    finding
}

/// Seconds in which a majority was up.
struct Uptime {
    total: u64,
    /// Those with a successful send.
    sent: u64,
    /// Those without one, but within the downtime bound of a leader fault.
    excused: u64,
}

fn uptime(ctx: &CheckContext<'_>) -> Uptime {
    const SECOND: u64 = 1_000 * MS;
    let seconds = usize::try_from(last_attempt(ctx) / SECOND).unwrap_or(0);
    let mut has_send = vec![false; seconds];
    let mut counts = vec![true; seconds];
    for op in ctx.record.ops.iter().filter(|op| op.is_ok() && is_workload_send(op)) {
        if let Some(bin) = usize::try_from(op.ended / SECOND).ok().and_then(|s| has_send.get_mut(s))
        {
            *bin = true;
        }
    }
    for band in ctx.timeline.bands.iter().filter(|b| b.majority) {
        let to = band.settled.min(ctx.record.end) / SECOND;
        for second in band.began / SECOND..=to {
            if let Some(bin) = usize::try_from(second).ok().and_then(|s| counts.get_mut(s)) {
                *bin = false;
            }
        }
    }
    let mut excused = vec![false; seconds];
    for band in ctx.timeline.bands.iter().filter(|b| b.leader) {
        let Some(allowed) = allowed(band) else { continue };
        let to = band.installed.unwrap_or(band.began) + allowed * MS;
        for second in band.began / SECOND..=to / SECOND {
            if let Some(bin) = usize::try_from(second).ok().and_then(|s| excused.get_mut(s)) {
                *bin = true;
            }
        }
    }
    let mut uptime = Uptime { total: 0, sent: 0, excused: 0 };
    for ((sent, excused), _) in has_send.iter().zip(&excused).zip(&counts).filter(|(_, c)| **c) {
        uptime.total += 1;
        uptime.sent += u64::from(*sent);
        uptime.excused += u64::from(!sent && *excused);
    }
    uptime
}
