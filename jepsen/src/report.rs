//! The report of a run: one self-contained HTML page with inline SVG and no scripts.

mod cards;
mod chart;
mod html;
mod lag;
mod latency;
mod leaders;
mod lost;
mod order;
mod rate;
mod tables;

use crate::checker::{CheckContext, Results, Slice, Validity};
use crate::history::{Plan, Record};
use chart::Canvas;
use html::escape;

const STYLE: &str = include_str!("report/style.css");

#[must_use]
pub fn page(plan: &Plan, record: &Record, results: &Results, slices: &[Slice]) -> String {
    let ctx = CheckContext::new(plan, record);
    let canvas = Canvas::new(&ctx);
    let sections = [
        banner(plan, results),
        cards::cards(&ctx, slices, results),
        figure("Leaders", "the leader of each term", &leaders::ribbon(&ctx, &canvas)),
        figure(
            "Latency",
            "each operation; shape by kind, colour by outcome",
            &latency::raw(&ctx, &canvas),
        ),
        figure(
            "Latency of writes",
            "successful sends, commits and settings, per hundredth of the run",
            &latency::quantiles(&ctx, &canvas),
        ),
        figure("Rate", "operations per second, by outcome", &rate::by_outcome(&ctx, &canvas)),
        figure("Successes", "operations per second, by kind", &rate::by_kind(&ctx, &canvas)),
        figure("Messages", "outcomes by send time", &lost::lost(&ctx, &canvas)),
        figure(
            "Lag",
            "acknowledged messages that a group has not received yet",
            &lag::lag(&ctx, &canvas),
        ),
        tables::recoveries(results),
        tables::findings(results),
        tables::faults(&ctx),
    ];
    html::document(&format!("{}: {}", plan.run, results.valid), STYLE, &sections.concat())
}

fn figure(title: &str, subtitle: &str, svg: &str) -> String {
    let title = escape(title);
    let subtitle = escape(subtitle);
    format!("<section><h2>{title} <small>{subtitle}</small></h2>{svg}</section>\n")
}

fn banner(plan: &Plan, results: &Results) -> String {
    let class = results.valid;
    let kinds = results.kinds();
    let summary = match results.valid {
        Validity::Valid => "no anomalies found".to_owned(),
        Validity::Unknown => "the history is inconclusive".to_owned(),
        Validity::Invalid => {
            let kinds: Vec<String> =
                kinds.iter().map(|(k, count)| format!("{count} {k}")).collect();
            kinds.join(", ")
        }
    };
    let workloads: Vec<String> =
        plan.workloads.iter().map(|w| format!("{w:?}").to_lowercase()).collect();
    let nodes = plan.nodes.join(" ");
    format!(
        "<header class=\"{class}\"><h1>{} <small>{}</small></h1><p>{}</p>\
         <p class=\"facts\">{} &middot; {} &middot; {} &middot; seed {} &middot; {}</p>\
         <p>reproduce: <code>{}</code></p></header>\n",
        results.valid,
        escape(&plan.run),
        escape(&summary),
        escape(&workloads.join(" ")),
        escape(&plan.nemeses.join(" ")),
        escape(&nodes),
        plan.seed,
        escape(&plan.version),
        escape(&plan.command),
    )
}

/// The index page of several runs, each given with the path of its directory.
#[must_use]
pub fn index(runs: &[(String, Results)]) -> String {
    let mut rows = String::new();
    for (path, results) in runs {
        let kinds: Vec<String> =
            results.kinds().iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        let doubts: Vec<&str> = results.doubts().map(|(_, doubt)| doubt).collect();
        let summary = if kinds.is_empty() { doubts.join("; ") } else { kinds.join(", ") };
        let operations = results.coverage.counts.get("operations").copied().unwrap_or(0);
        let gap = results.recoveries.iter().map(|r| r.gap_ms).max();
        rows += &format!(
            "<tr class=\"{valid}\"><td>{valid}</td>\
             <td><a href=\"{path}/report.html\">{run}</a></td>\
             <td>{seed}</td><td>{operations}</td><td>{faults}</td><td>{gap}</td>\
             <td>{summary}</td></tr>\n",
            valid = results.valid,
            path = escape(path),
            run = escape(&results.run),
            seed = results.seed,
            faults = results.recoveries.len(),
            gap = gap.map_or_else(String::new, |gap| format!("{gap} ms")),
            summary = escape(&summary),
        );
    }
    let count = |valid| runs.iter().filter(|(_, j)| j.valid == valid).count();
    let valid = count(Validity::Valid);
    let invalid = count(Validity::Invalid);
    let body = format!(
        "<header><h1>{} runs</h1><p>{valid} valid, {invalid} invalid, {} unknown</p></header>\
         <section><table><tr><th>verdict</th><th>run</th><th>seed</th><th>operations</th>\
         <th>faults</th><th>longest gap</th><th></th></tr>\n{rows}</table></section>",
        runs.len(),
        count(Validity::Unknown),
    );
    html::document("runs", STYLE, &body)
}
