//! The intervals in which faults were active, and the times at which the cluster had recovered.

use std::collections::BTreeMap;

use crate::checker::MS;
use crate::checker::leaderships::Leaderships;
use crate::history::{Observation, Op, Phase, Record};

/// One fault, from its invocation until the cluster was ready again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FaultInterval {
    pub fault: u64,
    pub class: String,
    pub targets: Vec<String>,
    pub began: u64,
    /// When it was known to be in effect, if ever.
    pub installed: Option<u64>,
    /// When it was healed, if ever.
    pub healed: Option<u64>,
    /// The first observation of a ready cluster after the heal; `u64::MAX` if there is none.
    pub settled: u64,
    pub leader: bool,
    pub majority: bool,
    pub lost_bytes: u64,
    /// The clock shift in ms, if a target may have been leader and so have set the log time.
    pub skew_ms: u64,
    pub round_trip_ms: u64,
    /// Indexes of its events.
    pub events: Vec<u64>,
}

/// The faults of a run in invocation order, except those that affected no node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline {
    pub bands: Vec<FaultInterval>,
    /// The number of faults without a safe target or an effect, per class.
    pub skipped: BTreeMap<String, u64>,
    /// Fault-free intervals, in order.
    calm: Vec<(u64, u64)>,
    leaderships: Leaderships,
}

impl Timeline {
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let mut timeline = Self { leaderships: Leaderships::of(record), ..Self::default() };
        let mut open: BTreeMap<u64, FaultInterval> = BTreeMap::new();
        for seen in &record.faults {
            let fault = &seen.what;
            if fault.phase == Phase::Skipped {
                // If injection had begun, its targets were affected until now.
                if let Some(band) = open.get_mut(&fault.fault) {
                    band.healed = Some(seen.time);
                    band.events.push(seen.index);
                }
                *timeline.skipped.entry(fault.class.clone()).or_default() += 1;
                continue;
            }
            let band = open.entry(fault.fault).or_insert_with(|| FaultInterval {
                fault: fault.fault,
                class: fault.class.clone(),
                targets: Vec::new(),
                began: seen.time,
                installed: None,
                healed: None,
                settled: u64::MAX,
                leader: false,
                majority: false,
                lost_bytes: 0,
                skew_ms: 0,
                round_trip_ms: 0,
                events: Vec::new(),
            });
            for target in &fault.targets {
                if !band.targets.contains(target) {
                    band.targets.push(target.clone());
                }
            }
            band.leader |= fault.leader;
            band.majority |= fault.majority;
            band.lost_bytes += fault.lost_bytes.unwrap_or(0);
            band.skew_ms = band.skew_ms.max(fault.skew_ms.unwrap_or(0));
            band.round_trip_ms = band.round_trip_ms.max(fault.round_trip_ms.unwrap_or(0));
            band.events.push(seen.index);
            match fault.phase {
                Phase::Installed => band.installed = Some(seen.time),
                Phase::Healed => band.healed = Some(seen.time),
                Phase::Invoked | Phase::Indeterminate | Phase::Skipped => {}
            }
        }
        timeline.bands = open.into_values().collect();
        timeline.bands.sort_by_key(|b| (b.began, b.fault));
        for band in &mut timeline.bands {
            let until = band.healed.unwrap_or(u64::MAX);
            let led = |node: &String| timeline.leaderships.may_have_led(node, band.began, until);
            if !band.leader && !band.targets.iter().any(led) {
                band.skew_ms = 0;
            }
        }
        timeline.settle(record);
        timeline
    }

    fn settle(&mut self, record: &Record) {
        let ready: Vec<u64> = record
            .observations
            .iter()
            .filter(|o| o.what == Observation::Ready {})
            .map(|o| o.time)
            .collect();
        for band in &mut self.bands {
            let Some(healed) = band.healed else { continue };
            let next = ready.partition_point(|r| *r < healed);
            band.settled = ready.get(next).copied().unwrap_or(u64::MAX);
        }
        let mut from = 0;
        for band in &self.bands {
            if from < band.began {
                self.calm.push((from, band.began));
            }
            from = from.max(band.settled);
        }
        if from < u64::MAX {
            self.calm.push((from, u64::MAX));
        }
    }

    /// The fault-free interval that contains `began..ended`.
    #[must_use]
    pub fn calm(&self, began: u64, ended: u64) -> Option<(u64, u64)> {
        let after = self.calm.partition_point(|(from, _)| *from <= began);
        let (from, to) = *self.calm.get(after.checked_sub(1)?)?;
        (ended <= to).then_some((from, to))
    }

    /// Whether the leader had a fault or changed during `op`. The access point may then have
    /// retried, and the response is the retry's: that of the first attempt was lost with the
    /// leader.
    #[must_use]
    pub fn leader_was_hit(&self, op: &Op) -> bool {
        let mut hits = self.bands.iter().filter(|band| band.leader);
        hits.any(|band| band.began < op.ended && op.began < band.healed.unwrap_or(u64::MAX))
            || self.leaderships.may_have_changed(op.began, op.ended)
    }

    /// The fault-free intervals, in order.
    pub fn calm_stretches(&self) -> impl Iterator<Item = (u64, u64)> {
        self.calm.iter().copied()
    }

    /// The start of the first fault-free interval that ends after `time`.
    #[must_use]
    pub fn settled_at(&self, time: u64) -> u64 {
        let next = self.calm.partition_point(|(_, to)| *to <= time);
        self.calm.get(next).map_or(u64::MAX, |(from, _)| *from)
    }

    /// By how much the log time may have jumped in `from..to`, in ms.
    #[must_use]
    pub fn jumped_ms(&self, from: u64, to: u64) -> u64 {
        self.skewed(from, to, |band| band.settled)
    }

    /// By how much the log time may have been wrong in `from..to`, in ms. Once ahead, it runs at
    /// half speed until the clocks have caught up.
    #[must_use]
    pub fn skewed_ms(&self, from: u64, to: u64) -> u64 {
        self.skewed(from, to, |band| {
            band.healed.map_or(u64::MAX, |at| at.saturating_add(2 * band.skew_ms * MS))
        })
    }

    fn skewed(&self, from: u64, to: u64, until: impl Fn(&FaultInterval) -> u64) -> u64 {
        let bands = self.bands.iter().filter(|b| 0 < b.skew_ms && b.began < to && from < until(b));
        bands.map(|band| band.skew_ms).max().unwrap_or(0)
    }

    /// The time of the last heal; `None` if a fault was never healed.
    #[must_use]
    pub fn last_heal(&self) -> Option<u64> {
        self.bands.iter().map(|b| b.healed).try_fold(0, |last, healed| Some(last.max(healed?)))
    }
}
