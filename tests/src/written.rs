//! Write amplification: the bytes that replicas write to disk for the bodies that they store.

use crate::Cluster;

/// Most bytes that a replica may write per byte of body, including its log, its indexes and the
/// group's own entries.
const MOST: f64 = 1.25;
/// Below this ratio, the counters did not see the writes.
const LEAST: f64 = 0.9;
const MIB: u64 = 1 << 20;

/// The kernel's write counters of each replica at the start of a measurement.
#[derive(Debug)]
pub struct Written<'a> {
    cluster: &'a Cluster,
    before: Vec<u64>,
}

impl<'a> Written<'a> {
    /// Starts a measurement, once all replicas have applied the entries in flight.
    pub async fn by(cluster: &'a Cluster) -> Self {
        cluster.replicas_agree().await;
        Self { cluster, before: counters(cluster) }
    }

    /// Checks that each replica wrote the `bodies` bytes stored since then only once. `label` is
    /// printed with the ratio.
    ///
    /// # Panics
    /// When more was written, or no writes were seen.
    pub async fn holds_each_body_once(self, label: &str, bodies: u64) {
        self.cluster.replicas_agree().await;
        let after = counters(self.cluster);
        for ((node, before), after) in self.cluster.nodes.iter().zip(self.before).zip(after) {
            let written = after - before;
            #[allow(clippy::cast_precision_loss, reason = "a ratio of a few hundred MiB")]
            let ratio = written as f64 / bodies as f64;
            let mib = written / MIB;
            let of = bodies / MIB;
            eprintln!("{node:?} wrote {mib} MiB for {of} MiB of bodies: {ratio:.3} ({label})");
            assert!(
                ratio > LEAST,
                "the counters saw {ratio:.3} of the bodies: the scratch directory is not on a disk \
                 that is counted; name another with MQTEST_DIR"
            );
            assert!(ratio <= MOST, "{node:?} wrote {ratio:.3} times the bodies");
        }
    }
}

fn counters(cluster: &Cluster) -> Vec<u64> {
    cluster.nodes.iter().map(|n| n.bytes_written().expect("the kernel's counters")).collect()
}
