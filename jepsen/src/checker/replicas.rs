//! Checks that replicas that applied the same entries have the same state.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, Finding, Kind};
use crate::history::Observation;

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut finding = Finding::default();
    let mut first: BTreeMap<u64, (&str, &str, u64)> = BTreeMap::new();
    for seen in &ctx.record.observations {
        let Observation::Digest { node, applied, digest } = &seen.what else { continue };
        finding.count("digests", 1);
        let (known_node, known, index) =
            *first.entry(*applied).or_insert((node, digest, seen.index));
        if known != digest {
            finding.add_at(Kind::Divergence, [index, seen.index], || {
                format!(
                    "at index {applied}, {known_node} has digest {known} and {node} has {digest}"
                )
            });
        }
    }
    finding
}
