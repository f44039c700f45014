//! The intervals in which faults were active, and the times at which the cluster had recovered.

use std::collections::BTreeMap;

use crate::history::{Observation, Op, Phase, Record};
use crate::judge::MS;
use crate::judge::reigns::Reigns;

/// One fault, from the first touch to the moment at which the cluster served again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Band {
    pub fault: u64,
    pub class: String,
    pub targets: Vec<String>,
    pub began: u64,
    /// When it was known to bite, if it ever was.
    pub installed: Option<u64>,
    /// When it was taken away; absent if it never was.
    pub healed: Option<u64>,
    /// The first sighting of a ready cluster after that; `u64::MAX` if there is none.
    pub settled: u64,
    pub leader: bool,
    pub majority: bool,
    pub lost_bytes: u64,
    /// By how much it moved a wall clock that may have become the log's, in ms: that of a node which
    /// may have led meanwhile.
    pub skew_ms: u64,
    pub round_trip_ms: u64,
    /// Indexes of its events.
    pub events: Vec<u64>,
}

/// The faults of a run in the order of their beginnings, without those that touched nobody.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Timeline {
    pub bands: Vec<Band>,
    /// How many had no safe target, or no effect, per class.
    pub skipped: BTreeMap<String, u64>,
    /// Stretches of time in which nothing was broken, in order.
    calm: Vec<(u64, u64)>,
    reigns: Reigns,
}

impl Timeline {
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let mut timeline = Self { reigns: Reigns::of(record), ..Self::default() };
        let mut open: BTreeMap<u64, Band> = BTreeMap::new();
        for seen in &record.faults {
            let fault = &seen.what;
            if fault.phase == Phase::Skipped {
                // Whoever was touched for it was away until now.
                if let Some(band) = open.get_mut(&fault.fault) {
                    band.healed = Some(seen.time);
                    band.events.push(seen.index);
                }
                *timeline.skipped.entry(fault.class.clone()).or_default() += 1;
                continue;
            }
            let band = open.entry(fault.fault).or_insert_with(|| Band {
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
            let led = |node: &String| timeline.reigns.may_have_led(node, band.began, until);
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

    /// The stretch without any fault that holds all of `began..ended`.
    #[must_use]
    pub fn calm(&self, began: u64, ended: u64) -> Option<(u64, u64)> {
        let after = self.calm.partition_point(|(from, _)| *from <= began);
        let (from, to) = *self.calm.get(after.checked_sub(1)?)?;
        (ended <= to).then_some((from, to))
    }

    /// Whether the leader was hit or replaced while this was under way. Then an access point may have
    /// asked twice, and the answer is the second one's: what the first one did went down with the
    /// leader.
    #[must_use]
    pub fn leader_was_hit(&self, op: &Op) -> bool {
        let mut hits = self.bands.iter().filter(|band| band.leader);
        hits.any(|band| band.began < op.ended && op.began < band.healed.unwrap_or(u64::MAX))
            || self.reigns.may_have_changed(op.began, op.ended)
    }

    /// The stretches without any fault, in order.
    pub fn calm_stretches(&self) -> impl Iterator<Item = (u64, u64)> {
        self.calm.iter().copied()
    }

    /// The beginning of the first calm stretch that reaches beyond `time`: when the cluster had
    /// settled, or has been calm since.
    #[must_use]
    pub fn settled_at(&self, time: u64) -> u64 {
        let next = self.calm.partition_point(|(_, to)| *to <= time);
        self.calm.get(next).map_or(u64::MAX, |(from, _)| *from)
    }

    /// By how much the log's time may have jumped in `from..to`, in ms.
    #[must_use]
    pub fn jumped_ms(&self, from: u64, to: u64) -> u64 {
        self.skewed(from, to, |band| band.settled)
    }

    /// By how much the log's time may have been wrong in `from..to`, in ms. Once it is ahead, it runs
    /// at half speed until the clocks have caught up.
    #[must_use]
    pub fn skewed_ms(&self, from: u64, to: u64) -> u64 {
        self.skewed(from, to, |band| {
            band.healed.map_or(u64::MAX, |at| at.saturating_add(2 * band.skew_ms * MS))
        })
    }

    fn skewed(&self, from: u64, to: u64, until: impl Fn(&Band) -> u64) -> u64 {
        let bands = self.bands.iter().filter(|b| 0 < b.skew_ms && b.began < to && from < until(b));
        bands.map(|band| band.skew_ms).max().unwrap_or(0)
    }

    /// When the last fault was taken away; absent if one never was.
    #[must_use]
    pub fn last_heal(&self) -> Option<u64> {
        self.bands.iter().map(|b| b.healed).try_fold(0, |last, healed| Some(last.max(healed?)))
    }
}
