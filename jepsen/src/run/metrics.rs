//! Samples the metrics of a run's processes every second, for diagnosis.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use serde::Serialize;
use tokio::task::JoinSet;

use super::recorder::Recorder;
use crate::db::{Cluster, http};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// A line of `nodes/NAME.metrics.jsonl`.
#[derive(Debug, Serialize)]
struct Sample {
    /// Nanoseconds since the start of the history.
    time: u64,
    /// The metrics that changed since the previous line.
    changed: BTreeMap<String, f64>,
}

/// Records each process's metrics until the tasks are dropped. A failed scrape skips one sample.
pub(super) fn measure(
    cluster: &Cluster,
    recorder: &Arc<Recorder>,
    dir: &Path,
) -> Result<JoinSet<()>> {
    let mut measuring = JoinSet::new();
    for member in cluster.members() {
        let path = dir.join(format!("{}.metrics.jsonl", member.name));
        let mut file = File::create(&path).with_context(|| path.display().to_string())?;
        let address = member.metrics();
        let recorder = Arc::clone(recorder);
        measuring.spawn(async move {
            let mut known = BTreeMap::new();
            loop {
                if let Ok(page) = http::get_async(address, "/metrics").await {
                    let sample =
                        Sample { time: recorder.now(), changed: changes(&page, &mut known) };
                    let line = serde_json::to_string(&sample).expect("names and numbers serialize");
                    if let Err(error) = writeln!(file, "{line}") {
                        println!("failed to write {}; sampling stops: {error}", path.display());
                        return;
                    }
                }
                tokio::time::sleep(SAMPLE_INTERVAL).await;
            }
        });
    }
    Ok(measuring)
}

/// Parses Prometheus's text format, updates `known`, and returns the metrics that changed.
fn changes(page: &str, known: &mut BTreeMap<String, f64>) -> BTreeMap<String, f64> {
    // JSON cannot represent NaN or infinity.
    let metrics = http::samples(page).filter(|(_, value)| value.is_finite());
    let mut changed = BTreeMap::new();
    for (name, value) in metrics {
        if known.get(name) != Some(&value) {
            known.insert(name.to_owned(), value);
            changed.insert(name.to_owned(), value);
        }
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_only_changed_metrics() {
        let mut known = BTreeMap::new();
        let page = "# TYPE sends counter\nsends{topic=\"a b\"} 1\nlag 2.5\nage NaN\n";
        let first = changes(page, &mut known);
        let expected = [("sends{topic=\"a b\"}", 1.0), ("lag", 2.5)];
        assert_eq!(first, expected.map(|(name, value)| (name.to_owned(), value)).into());
        let second = changes("sends{topic=\"a b\"} 1\nlag 0\n", &mut known);
        assert_eq!(second, [("lag".to_owned(), 0.0)].into());
    }
}
