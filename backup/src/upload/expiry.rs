//! Deletes old generations, and the objects that only they need.

use std::collections::BTreeSet;

use proto::ErrorChain;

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
    // The newest generation at or before the horizon stays: a restore to the horizon starts there.
    let older = generations.partition_point(|generation| generation.time <= horizon);
    generations.drain(..older.saturating_sub(1));

    // A generation is redundant if its predecessor's log ends at the same place, because a restore
    // can replay from the predecessor instead. Drop the one whose neighbours are closest in time,
    // to keep that replay short. The oldest and the newest are never the middle of three.
    while generations.len() > MAX_GENERATIONS {
        let triples = generations.windows(3).enumerate();
        let redundant = triples.filter(|(_, triple)| triple[0].gap == triple[1].gap);
        let closest =
            redundant.min_by_key(|(_, triple)| triple[2].time.saturating_sub(triple[0].time));
        let Some((predecessor, _)) = closest else { return };
        generations.remove(predecessor + 1);
    }
}

impl Session<'_> {
    /// Safe on a deposed leader too: its successor needs no older log, and names its snapshots with
    /// a higher term.
    pub(super) async fn expire(&self) -> Result<(), Error> {
        // 1. Store the head without the old generations first, so that it never lists one whose
        // objects are gone.
        let horizon = self.leader.retention_time().minus(self.schedule.keep).0;
        self.update_head(|head| retain(&mut head.generations, horizon)).await?;
        let kept = self.head.borrow().generations.clone();

        // 2. Delete the manifests and state files that no kept generation needs. Those of a higher
        // term belong to a successor, whose generations this head does not list.
        let needed = self.snapshot_objects(&kept).await?;
        let is_garbage = |name: &str| {
            !needed.contains(name) && term_of(name).is_some_and(|term| term <= self.leader.term())
        };
        self.store.delete_where(MANIFESTS, is_garbage).await?;
        self.store.delete_where(STATE, is_garbage).await?;

        // 3. Delete the chunks that lie entirely before the log of every kept generation.
        let log_start = kept.iter().map(|generation| generation.log_start).min().unwrap_or(0);
        let is_expired = |name: &str| chunk_range(name).is_some_and(|range| range.end <= log_start);
        self.store.delete_where(LOG, is_expired).await
    }

    /// The names of the manifests and state file parts that these generations need. A damaged
    /// manifest names no parts. Any other failure is an error, since the parts may still be needed.
    async fn snapshot_objects(
        &self,
        generations: &[Generation],
    ) -> Result<BTreeSet<String>, Error> {
        let mut needed = BTreeSet::new();
        for generation in generations {
            let name = generation.manifest_name();
            match read_manifest(&self.store, &name).await {
                Ok(manifest) => {
                    let files = manifest.snapshot.state.iter();
                    let parts = files.flat_map(|file| generation.parts(file));
                    needed.extend(parts.map(|(name, _)| name));
                }
                Err(error) if error.is_damage() => {
                    tracing::warn!(error = %ErrorChain(&error), "a generation of the backup cannot be restored");
                }
                Err(error) => return Err(error),
            }
            needed.insert(name);
        }
        Ok(needed)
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
