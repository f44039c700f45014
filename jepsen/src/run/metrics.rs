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

/// Between two looks at one process.
const PAUSE: Duration = Duration::from_secs(1);

/// A line of `nodes/NAME.metrics.jsonl`.
#[derive(Debug, Serialize)]
struct Look {
    /// Nanoseconds since the beginning of the history.
    time: u64,
    /// What is not as it was in the line before.
    changed: BTreeMap<String, f64>,
}

/// Writes down what each process of the cluster measures, until the tasks are dropped. Who does not
/// answer is left out, and asked again.
pub(super) fn measure(
    cluster: &Cluster,
    recorder: &Arc<Recorder>,
    dir: &Path,
) -> Result<JoinSet<()>> {
    let mut measuring = JoinSet::new();
    for member in cluster.members() {
        let path = dir.join(format!("{}.metrics.jsonl", member.name));
        let mut file = File::create(&path).with_context(|| path.display().to_string())?;
        let (address, recorder) = (member.metrics(), Arc::clone(recorder));
        measuring.spawn(async move {
            let mut known = BTreeMap::new();
            loop {
                if let Ok(page) = http::get_async(address, "/metrics").await {
                    let look = Look { time: recorder.now(), changed: changes(&page, &mut known) };
                    let line = serde_json::to_string(&look).expect("names and numbers");
                    if let Err(error) = writeln!(file, "{line}") {
                        println!("{} ends here: {error}", path.display());
                        return;
                    }
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
    }
    Ok(measuring)
}

/// The figures of a page in Prometheus's text format that are not as they are `known`, which they are
/// afterwards.
fn changes(page: &str, known: &mut BTreeMap<String, f64>) -> BTreeMap<String, f64> {
    let lines = page.lines().filter(|line| !line.starts_with('#'));
    let figures = lines.filter_map(|line| {
        let (name, value) = line.rsplit_once(' ')?;
        // JSON has no word for what is not a number.
        Some((name, value.parse().ok().filter(|value: &f64| value.is_finite())?))
    });
    let mut changed = BTreeMap::new();
    for (name, value) in figures {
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
    fn a_line_has_what_changed() {
        let mut known = BTreeMap::new();
        let page = "# TYPE sends counter\nsends{topic=\"a b\"} 1\nlag 2.5\nage NaN\n";
        let first = changes(page, &mut known);
        let expected = [("sends{topic=\"a b\"}", 1.0), ("lag", 2.5)];
        assert_eq!(first, expected.map(|(name, value)| (name.to_owned(), value)).into());
        let second = changes("sends{topic=\"a b\"} 1\nlag 0\n", &mut known);
        assert_eq!(second, [("lag".to_owned(), 0.0)].into());
    }
}
