//! Deletes old generations, and the objects that only they need.

use std::collections::BTreeSet;

use proto::internal::ErrorChain;

use super::session::Session;
use crate::{
    error::Error,
    format::{Generation, LOG, MANIFESTS, STATE, chunk_range, term_of},
    read::backup::read_manifest,
};

/// Beyond this many generations, some are dropped early. That removes no restore point.
const MAX_GENERATIONS: usize = 256;

/// Drops the generations that no restore point after `horizon` needs.
fn retain(generations: &mut Vec<Generation>, horizon: u64) {
    let older = generations.partition_point(|generation| generation.time <= horizon);
    generations.drain(..older.saturating_sub(1));
    while generations.len() > MAX_GENERATIONS {
        let within_a_run =
            generations.windows(3).enumerate().filter(|(_, three)| three[0].gap == three[1].gap);
        let closest =
            within_a_run.min_by_key(|(_, three)| three[2].time.saturating_sub(three[0].time));
        let Some((before, _)) = closest else { return };
        generations.remove(before + 1);
    }
}

impl Session<'_> {
    /// Safe on a deposed leader too: its successor needs no older log, and names its snapshots with
    /// a higher term.
    pub(super) async fn expire(&self) -> Result<(), Error> {
        let horizon = self.leader.retention_time().minus(self.schedule.keep).0;
        self.update_head(|head| retain(&mut head.generations, horizon)).await?;
        let kept = self.head.borrow().generations.clone();
        let mut needed = BTreeSet::new();
        for generation in &kept {
            let name = generation.manifest_name();
            match read_manifest(&self.store, &name).await {
                Ok(manifest) => {
                    let parts =
                        manifest.snapshot.state.iter().flat_map(|file| generation.parts(file));
                    needed.extend(parts.map(|(name, _)| name));
                }
                Err(error) if error.is_damage() => {
                    tracing::warn!(error = %ErrorChain(&error), "a generation of the backup cannot be restored");
                }
                Err(error) => return Err(error),
            }
            needed.insert(name);
        }
        let is_garbage = |name: &str| {
            !needed.contains(name) && term_of(name).is_some_and(|term| term <= self.leader.term())
        };
        self.store.delete_where(MANIFESTS, is_garbage).await?;
        self.store.delete_where(STATE, is_garbage).await?;
        let start = kept.iter().map(|generation| generation.log_start).min().unwrap_or(0);
        self.store
            .delete_where(LOG, |name| chunk_range(name).is_some_and(|range| range.end <= start))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retained(times: impl Iterator<Item = u64>, horizon: u64) -> Vec<u64> {
        let mut all = times.map(|time| Generation { time, ..Generation::default() }).collect();
        retain(&mut all, horizon);
        all.iter().map(|generation| generation.time).collect()
    }

    #[test]
    fn every_time_after_the_horizon_keeps_a_generation() {
        assert_eq!(retained((10..50).step_by(10), 25), [20, 30, 40]);
        assert_eq!(retained((10..50).step_by(10), 99), [40]);
        let thinned = retained(1..=1000, 0);
        assert_eq!(
            (thinned.len(), thinned[0], thinned[MAX_GENERATIONS - 1]),
            (MAX_GENERATIONS, 1, 1000)
        );
        assert!(thinned.windows(2).all(|pair| pair[1] - pair[0] <= 4));
    }
}
