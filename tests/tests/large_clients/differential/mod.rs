//! The same classic scenarios against RaftMQ and Apache RocketMQ.

use std::collections::{BTreeMap, BTreeSet};

use tests::rocketmq::{self, RocketMq};
use tests::{Cluster, classic};

use crate::outcomes::{assert_listed, parse};

/// Beyond those of `make test`.
const FURTHER: [&str; 6] = ["deliveries", "dashboard", "namespaces", "limits", "edges", "lookups"];
/// Every outcome that differs, with its reason.
const KNOWN: &str = "tests/tests/large_clients/differences.txt";
const FAILS: &str = "fails";

/// Runs the scenarios, and returns what they observed and whether they passed.
async fn outcomes(class_path: &str, name_server: &str, hosts: &str) -> BTreeMap<String, String> {
    // Tools have short timeouts, so they come last, when the servers are warm.
    let scenarios = [&FURTHER[..], &classic::SCENARIOS, &classic::SCENARIOS_OF_5].concat();
    let main = [&["Scenarios", name_server], &scenarios[..]].concat();
    let output = classic::java(class_path, &[], &[hosts], &main).await;
    let mut outcomes = parse(&output);
    for name in scenarios {
        let passed = output.lines().any(|line| line.starts_with(&format!("ok {name} ")));
        outcomes.insert(name.to_owned(), if passed { "passes" } else { FAILS }.to_owned());
    }
    outcomes
}

#[test]
fn classic_clients_see_only_the_known_differences_from_rocketmq() {
    let (jars, class_path) = (rocketmq::install(), classic::install(classic::CURRENT));
    let name = "differential::classic_clients_see_only_the_known_differences_from_rocketmq";
    tests::network::on_loopback_only(name, async {
        let server = RocketMq::start(jars).await;
        let hosts = server.hosts_property();
        let theirs = outcomes(&class_path, rocketmq::NAME_SERVER, &hosts).await;
        let plan = Cluster::of(3).set("auto_create_topics", "true").set("remoting.vip", "true");
        let cluster = plan.start().await;
        let ours = outcomes(&class_path, &cluster.nameservers[0].address.to_string(), &hosts).await;
        cluster.finish().await;
        assert!(ours.values().all(|outcome| outcome != FAILS), "a scenario fails against RaftMQ");

        let all: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
        let line = |what: &&String| {
            let [ours, theirs] =
                [&ours, &theirs].map(|it| it.get(*what).map_or("-", String::as_str));
            (ours != theirs).then(|| format!("{what} | {ours} | {theirs}"))
        };
        let found: BTreeSet<String> = all.iter().filter_map(line).collect();
        assert_listed(KNOWN, &found);
        eprintln!("{} outcomes, {} known differences", all.len(), found.len());
    });
}
