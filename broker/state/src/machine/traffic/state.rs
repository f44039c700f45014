//! The history of traffic in slots of time, and `RecordTraffic`.

use std::{collections::BTreeMap, sync::Arc};

use proto::Timestamp;

use super::commands::{Count, RecordTraffic, Series};
use super::keys::{self, Slot, Span};
use crate::machine::base::{ApplyContext, Core, DigestHasher, Outcome};
use crate::store::{self, Kv};

/// Maximum series that are counted individually. The totals are counted beyond it.
pub const MAX_SERIES: usize = 20_000;

type Counts = BTreeMap<Series, Count>;

impl Span {
    fn ms(self) -> u64 {
        match self {
            Self::TenMinutes => 600_000,
            Self::Hour => 3_600_000,
            Self::Day => 86_400_000,
            Self::Forever => u64::MAX,
        }
    }

    fn slot(self, time: Timestamp) -> Slot {
        Slot { span: self, number: time.0 / self.ms() }
    }

    /// The oldest slot that is kept. They cover the last hour, the last day, and yesterday.
    fn oldest(self, now: Timestamp) -> Slot {
        let earlier = match self {
            Self::TenMinutes => 5,
            Self::Hour => 23,
            Self::Day => 1,
            Self::Forever => 0,
        };
        Slot { span: self, number: self.slot(now).number.saturating_sub(earlier) }
    }
}

/// Cheap to clone, so that a reader need not hold the state's lock.
#[derive(Debug, Clone, Default)]
pub struct History(BTreeMap<Slot, Arc<Counts>>);

impl History {
    /// Adds a count at `now`, and reports each new sum.
    pub fn add(
        &mut self,
        now: Timestamp,
        series: &Series,
        more: Count,
        mut changed: impl FnMut(Slot, Count),
    ) {
        for span in Span::ALL.into_iter().filter(|span| *span <= Span::Hour || series.is_total()) {
            let counts = Arc::make_mut(self.0.entry(span.slot(now)).or_default());
            if counts.len() < MAX_SERIES || series.is_total() || counts.contains_key(series) {
                let count = counts.entry(series.clone()).or_default();
                *count = count.plus(more);
                changed(span.slot(now), *count);
            }
        }
    }

    /// Removes the slots that are too old, and returns them.
    pub fn expire(&mut self, now: Timestamp) -> Vec<(Slot, Arc<Counts>)> {
        self.0.extract_if(.., |slot, _| *slot < slot.span.oldest(now)).collect()
    }

    /// The slots of a span that are kept at `now`, each with its start, oldest first.
    pub fn kept(&self, span: Span, now: Timestamp) -> impl Iterator<Item = (Timestamp, &Counts)> {
        let slots = self.0.range(span.oldest(now)..=Slot { span, number: u64::MAX });
        slots.map(move |(slot, counts)| (Timestamp(slot.number * span.ms()), &**counts))
    }

    /// The count in the slot that contains `time`.
    pub fn at(&self, span: Span, time: Timestamp, series: &Series) -> Count {
        self.0
            .get(&span.slot(time))
            .and_then(|totals| totals.get(series))
            .copied()
            .unwrap_or_default()
    }
}

#[derive(Debug, Default)]
pub struct Traffic {
    pub history: History,
    /// The id of the last command that this process applied. Neither stored nor in the digest.
    pub last_id: u64,
}

impl Traffic {
    pub(crate) fn load(kv: &dyn Kv) -> Result<Self, store::Error> {
        let mut history = History::default();
        keys::load(kv, |slot, series, count| {
            Arc::make_mut(history.0.entry(slot).or_default()).insert(series, count);
        })?;
        Ok(Self { history, last_id: 0 })
    }

    pub(crate) fn fold(&self, mut fold: DigestHasher) -> DigestHasher {
        for (slot, counts) in &self.history.0 {
            for (series, count) in &**counts {
                let (key, value) = keys::record(*slot, series, *count);
                fold = fold.bytes(&key).bytes(&value);
            }
        }
        fold
    }
}

impl Traffic {
    pub(crate) fn record_traffic(
        &mut self,
        core: &mut Core,
        at: ApplyContext,
        c: &RecordTraffic,
    ) -> Outcome {
        let history = &mut self.history;
        let batch = &mut core.batch;
        for (slot, counts) in history.expire(at.stamp) {
            counts.keys().for_each(|series| keys::delete(batch, slot, series));
        }
        for (series, count) in &c.counts {
            history.add(at.stamp, series, *count, |slot, sum| keys::put(batch, slot, series, sum));
        }
        self.last_id = c.id;
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, topic};
    use crate::machine::apply::table::Command;

    #[test]
    fn counts_survive_a_restart_and_expire_with_their_slots() {
        let mut script = Script::new();
        let sent = Series::Sent(topic());
        let counts = vec![(Series::Put, Count::ONE), (sent.clone(), Count::ONE)];
        let command = Command::RecordTraffic(RecordTraffic { id: 1, counts });
        // Every half hour for three days.
        let mut now = Timestamp(0);
        for nth in 0..144 {
            now = Timestamp(nth * Span::Hour.ms() / 2);
            assert_eq!(script.at(now.0).execute(command.clone()), Outcome::Done);
        }
        let digest = script.state.digest();
        let script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        let history = &script.state.traffic.history;
        let sums = |series| {
            let sum = |span| history.kept(span, now).filter_map(|(_, totals)| totals.get(series));
            Span::ALL.map(|span| sum(span).map(|count| count.messages).sum::<u64>())
        };
        assert_eq!(sums(&Series::Put), [2, 48, 96, 144]);
        assert_eq!(sums(&sent), [2, 48, 0, 0]);
        assert_eq!(history.0.len(), 2 + 24 + 2 + 1, "older slots are deleted");
    }

    #[test]
    fn totals_are_counted_beyond_the_limit_of_series() {
        let mut history = History::default();
        let now = Timestamp(0);
        let sent = |nth| Series::Sent(format!("t{nth}").parse().unwrap());
        for series in (0..=MAX_SERIES).map(sent).chain([sent(0), Series::Put]) {
            history.add(now, &series, Count::ONE, |_, _| ());
        }
        let found = [sent(0), sent(MAX_SERIES), Series::Put];
        assert_eq!(found.map(|series| history.at(Span::Hour, now, &series).messages), [2, 0, 1]);
    }
}
