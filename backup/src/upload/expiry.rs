//! Deletes old generations, and the objects that only they need.

use std::collections::BTreeSet;

use commitlog::{Spans, position::LogOffset};
use proto::ErrorChain;

use super::session::Session;
use crate::{
    error::Error,
    format::{Generation, LOG, MANIFESTS, STATE, chunk_range, offsets, term_of},
    read::backup::read_manifest,
};

/// Beyond this many generations, some are dropped early. That removes no restore point.
const MAX_GENERATIONS: usize = 256;

/// The data that some generations need.
#[derive(Default)]
struct Needs {
    /// The names of their manifests and state file parts.
    objects: BTreeSet<String>,
    /// For each generation, the log offsets that it does not need.
    unneeded_log: Vec<Spans>,
}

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
        let needs = self.needs_of(&kept).await?;
        let is_garbage = |name: &str| {
            !needs.objects.contains(name)
                && term_of(name).is_some_and(|term| term <= self.leader.term())
        };
        self.store.delete_where(MANIFESTS, is_garbage).await?;
        self.store.delete_where(STATE, is_garbage).await?;

        // 3. Delete the chunks that no kept generation needs. Without one, the next may need any.
        let is_expired = |name: &str| {
            let Some(range) = chunk_range(name).filter(|_| !kept.is_empty()) else { return false };
            needs.unneeded_log.iter().all(|unneeded| unneeded.covers(&offsets(&range)))
        };
        self.store.delete_where(LOG, is_expired).await
    }

    /// A damaged manifest names no parts, and releases no segments. Any other failure is an error,
    /// since the parts may still be needed.
    async fn needs_of(&self, generations: &[Generation]) -> Result<Needs, Error> {
        let mut needs = Needs::default();
        for generation in generations {
            let name = generation.manifest_name();
            match read_manifest(&self.store, &name).await {
                Ok(manifest) => {
                    let files = manifest.snapshot.state.iter();
                    let parts = files.flat_map(|file| generation.parts(file));
                    needs.objects.extend(parts.map(|(name, _)| name));
                    needs.unneeded_log.push(manifest.unneeded());
                }
                Err(error) if error.is_damage() => {
                    tracing::warn!(error = %ErrorChain(&error), "a generation of the backup cannot be restored");
                    needs.unneeded_log.push(Spans::below(LogOffset(generation.log_start)));
                }
                Err(error) => return Err(error),
            }
            needs.objects.insert(name);
        }
        Ok(needs)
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
