//! Evaluates the shipped alerts with promtool, on two scrapes of a real cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::{Command, Output};

use serde_json::{Value, json};
use tests::{Cluster, binaries, http};

/// The value of every series.
pub(crate) type Scrape = BTreeMap<String, f64>;

pub(crate) async fn scrape(cluster: &Cluster) -> Scrape {
    let brokers =
        cluster.nodes.iter().filter(|node| node.is_active()).map(|node| node.addresses.metrics);
    let instances: Vec<_> = brokers.chain([cluster.nameservers[0].metrics]).collect();
    scrape_instances(&instances).await
}

pub(crate) async fn scrape_instances(instances: &[SocketAddr]) -> Scrape {
    let mut series = Scrape::new();
    for &instance in instances {
        let page = tests::eventually("a scrape", tests::cluster::ELECTION, async || {
            http::get_async(instance, "/metrics").await.map_err(|error| error.to_string())
        })
        .await;
        for line in page.lines().filter(|line| !line.starts_with('#')) {
            let (name, value) = line.rsplit_once(' ').expect("a sample");
            let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
            series.insert(
                format!("{name}{{instance=\"{instance}\",{labels}"),
                value.parse().expect("a number"),
            );
        }
    }
    series
}

/// Scrapes once every series of the metric `age` exceeds its value in `before` by a second. Replayed
/// as a growing metric, it then gains at least a second a minute, however fast the test has run.
pub(crate) async fn scrape_when_aged(cluster: &Cluster, before: &Scrape, age: &str) -> Scrape {
    tests::eventually("the age grows by a second", tests::cluster::CATCH_UP, async || {
        let after = scrape(cluster).await;
        let growth = after
            .iter()
            .filter(|(series, _)| series.starts_with(age))
            .map(|(series, value)| value - before.get(series).unwrap_or(&0.0))
            .reduce(f64::min);
        (growth >= Some(1.0)).then_some(after).ok_or(format!("{age} has grown by {growth:?}"))
    })
    .await
}

/// Replays `before` for 20 minutes and then `after`. Metrics named in `growing` repeat their change
/// every minute. Each alert must be silent at first, and fire `minutes` after the change.
pub(crate) fn assert_fire(
    before: &Scrape,
    after: &Scrape,
    growing: &[&str],
    minutes: u32,
    alerts: &[&str],
) {
    let input = after.iter().map(|(series, value)| {
        let old = before.get(series);
        let grows = growing.iter().any(|name| series.starts_with(name));
        let step = if grows { value - old.unwrap_or(&0.0) } else { 0.0 };
        let healthy = old.map_or("_x20".to_owned(), |old| format!("{old}+0x19"));
        json!({ "series": series, "values": format!("{healthy} {value}{step:+}x{minutes}") })
    });
    let checks = alerts.iter().flat_map(|alert| {
        let expr = format!("max(ALERTS{{alertname=\"{alert}\",alertstate=\"firing\"}})");
        let later = format!("{}m", 20 + minutes);
        let firing = json!({ "labels": "{}", "value": 1 });
        [
            json!({ "expr": expr, "eval_time": "19m", "exp_samples": [] }),
            json!({ "expr": expr, "eval_time": later, "exp_samples": [firing] }),
        ]
    });
    let input: Vec<_> = input.collect();
    let checks: Vec<_> = checks.collect();
    test_rules(&input, &checks);
}

/// Replays `scrape` for longer than any alert waits. Exactly `alerts` must fire then, apart from
/// those on the disk, which is the machine's own.
pub(crate) fn assert_only(scrape: &Scrape, alerts: &[&str]) {
    let input: Vec<_> = scrape
        .iter()
        .map(|(series, value)| json!({ "series": series, "values": format!("{value}+0x130") }))
        .collect();

    let expr = r#"max by (alertname) (ALERTS{alertstate="firing",alertname!~"Disk.*"})"#;
    let firing: Vec<_> = alerts
        .iter()
        .map(|alert| json!({ "labels": format!("{{alertname=\"{alert}\"}}"), "value": 1 }))
        .collect();
    test_rules(&input, &[json!({ "expr": expr, "eval_time": "130m", "exp_samples": firing })]);
}

/// A text with the summary of an alert that fires at once. promtool prints it only as a difference
/// from the expected alerts, so none is expected.
pub(crate) fn summary(scrape: &Scrape, alert: &str) -> String {
    let input: Vec<_> = scrape
        .iter()
        .map(|(series, value)| json!({ "series": series, "values": format!("{value}+0x2") }))
        .collect();
    let check = json!({ "eval_time": "1m", "alertname": alert, "exp_alerts": [] });

    let test = json!({ "interval": "1m", "input_series": input, "alert_rule_test": [check] });
    let output = run_promtool(&test);
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn test_rules(input: &[Value], checks: &[Value]) {
    let test = json!({ "interval": "1m", "input_series": input, "promql_expr_test": checks });
    let output = run_promtool(&test);
    assert!(output.status.success(), "{output:?}");
}

fn run_promtool(test: &Value) -> Output {
    let rules = binaries::repository().join("docs/operations/alerts.yml");
    let file = tempfile::NamedTempFile::new().expect("a file");
    serde_json::to_writer(&file, &json!({ "rule_files": [rules], "tests": [test] }))
        .expect("write");
    let mut promtool = Command::new(binaries::target().join("clients/promtool"));
    promtool
        .args(["test", "rules"])
        .arg(file.path())
        .output()
        .expect("`make clients` installs promtool")
}
