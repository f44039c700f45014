//! Tables of each fault's cost and each checker's statistics.

use std::collections::BTreeMap;

use crate::checker::{CheckContext, Recovery, Results};

use super::chart::put;
use super::html::escape;

/// The maximum number of faults listed singly. The summary by class covers all.
const LISTED: usize = 200;

/// The longest time without a successful send, per fault and per class of faults.
pub(super) fn recoveries(results: &Results) -> String {
    if results.recoveries.is_empty() {
        return String::new();
    }
    let mut classes: BTreeMap<(&str, bool), Vec<&Recovery>> = BTreeMap::new();
    for recovery in &results.recoveries {
        classes.entry((&recovery.class, recovery.leader)).or_default().push(recovery);
    }
    let mut html = String::from(
        "<section><h2>Recovery <small>longest time without a successful send, in ms</small></h2>\
         <table><tr><th>fault</th><th>target</th><th class=\"number\">count</th>\
         <th class=\"number\">median</th><th class=\"number\">longest</th>\
         <th class=\"number\">longest without overlap</th><th class=\"number\">limit</th></tr>\n",
    );
    for ((class, leader), recoveries) in &classes {
        let mut gaps: Vec<u64> = recoveries.iter().map(|r| r.gap_ms).collect();
        gaps.sort_unstable();
        let median = gaps[(gaps.len() - 1) / 2];
        let longest = gaps[gaps.len() - 1];
        let allowed = recoveries.iter().filter_map(|r| r.allowed_ms).min();
        let alone = recoveries.iter().filter(|r| r.alone).map(|r| r.gap_ms).max();
        let is_over = alone.zip(allowed).is_some_and(|(alone, allowed)| allowed < alone);
        put(
            &mut html,
            format_args!(
                "<tr><td>{}</td><td>{}</td><td class=\"number\">{}</td>\
                 <td class=\"number\">{median}</td><td class=\"number\">{longest}</td>\
                 <td class=\"number{}\">{}</td><td class=\"number\">{}</td></tr>\n",
                escape(class),
                if *leader { "a leader" } else { "others" },
                gaps.len(),
                if is_over { " over" } else { "" },
                optional(alone),
                optional(allowed),
            ),
        );
    }
    html += "</table><details><summary>each fault</summary><table><tr><th>at</th><th>fault</th>\
             <th>targets</th><th class=\"number\">gap</th>\
             <th class=\"number\">sends during fault</th>\
             <th class=\"number\">p99, in % of fault-free</th></tr>\n";
    for recovery in results.recoveries.iter().take(LISTED) {
        put(
            &mut html,
            format_args!(
                "<tr><td>{} ms</td><td>{}</td><td>{}</td><td class=\"number\">{}</td>\
                 <td class=\"number\">{}</td><td class=\"number\">{}</td></tr>\n",
                recovery.at_ms,
                escape(&recovery.class),
                escape(&recovery.targets.join(" ")),
                recovery.gap_ms,
                recovery.sends,
                optional(recovery.slower_percent),
            ),
        );
    }
    html + "</table></details></section>\n"
}

/// Formats an optional number.
fn optional(value: Option<u64>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

/// Each checker's result and statistics.
pub(super) fn findings(results: &Results) -> String {
    let mut html = String::from(
        "<section><h2>Checkers</h2><table><tr><th>verdict</th><th>checker</th>\
         <th>statistics</th></tr>\n",
    );
    for (name, finding) in results.findings() {
        let valid = finding.validity();
        let counts: Vec<String> =
            finding.counts.iter().map(|(what, count)| format!("{what}: {count}")).collect();
        put(
            &mut html,
            format_args!(
                "<tr class=\"{valid}\"><td>{valid}</td><td>{}</td><td>{}</td></tr>\n",
                escape(name),
                escape(&counts.join(", "))
            ),
        );
    }
    html + "</table></section>\n"
}

/// The faults that the nemesis skipped.
pub(super) fn faults(ctx: &CheckContext<'_>) -> String {
    if ctx.timeline.skipped.is_empty() {
        return String::new();
    }
    let skipped: Vec<String> = ctx
        .timeline
        .skipped
        .iter()
        .map(|(class, count)| format!("{} {count} times", escape(class)))
        .collect();
    format!(
        "<section><h2>Skipped <small>no safe target at the time</small></h2><p>{}</p></section>\n",
        skipped.join(", ")
    )
}
