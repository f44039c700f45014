//! The same classic scenarios against RaftMQ and Apache RocketMQ. Each subject has a test, and
//! beside it a text file that lists every different outcome with its reason.

mod admin;
mod clients;
mod consumers;
mod messages;
mod monitoring;
mod tools;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::remoting::Frame;
use tests::rocketmq::{self, RocketMq};
use tests::{Cluster, classic, eventually};

use crate::outcomes::{assert_listed, parse};

const FAILS: &str = "fails";

/// RocketMQ's broker reports that it has started even if its first registration failed.
pub(crate) async fn until_registered() {
    let address = rocketmq::NAME_SERVER.parse().expect("an address");
    eventually("RocketMQ's broker is registered", Duration::from_mins(2), async || {
        let cluster_info = classic::Connection::open(address).await.call(Frame::new(106)).await;
        let text = String::from_utf8_lossy(&cluster_info.body).into_owned();
        if text.contains("broker-a") { Ok(()) } else { Err(text) }
    })
    .await;
}

struct Comparison<'a> {
    /// The name of the test's module, and of its list of differences.
    subject: &'a str,
    test: &'a str,
    scenarios: &'a [&'a str],
    /// Further lines of RocketMQ's `broker.conf`.
    broker_conf: &'a str,
    /// The equivalent settings of RaftMQ.
    settings: &'a [(&'a str, &'a str)],
}

impl Comparison<'_> {
    /// Asserts that every scenario passes against RaftMQ, and differs only as listed.
    fn run(&self) {
        let jars = rocketmq::install();
        let class_path = classic::install(classic::CURRENT);
        let name = format!("differential::{}::{}", self.subject, self.test);
        tests::network::on_loopback_only(&name, async {
            let server = RocketMq::start_classic(jars, self.broker_conf).await;
            until_registered().await;
            let hosts = server.hosts_property();
            let theirs = self.outcomes(&class_path, rocketmq::NAME_SERVER, &hosts).await;
            let defaults = [("auto_create_topics", "true"), ("remoting.vip", "true")];
            let settings = defaults.iter().chain(self.settings);
            let plan = settings.fold(Cluster::of(3), |plan, (key, value)| plan.set(key, value));
            let cluster = plan.start().await;
            let name_server = cluster.nameservers[0].address.to_string();
            let ours = self.outcomes(&class_path, &name_server, &hosts).await;
            cluster.finish().await;

            let all: BTreeSet<_> = ours.keys().chain(theirs.keys()).collect();
            let line = |name: &&String| {
                let [ours, theirs] =
                    [&ours, &theirs].map(|it| it.get(*name).map_or("-", String::as_str));
                (ours != theirs).then(|| format!("{name} | {ours} | {theirs}"))
            };
            let found: BTreeSet<String> = all.iter().filter_map(line).collect();
            assert!(ours.values().all(|it| it != FAILS), "a scenario fails here: {found:#?}");
            let known = format!("tests/tests/large_clients/differential/{}.txt", self.subject);
            assert_listed(&known, &found);
            eprintln!("{} outcomes, {} known differences", all.len(), found.len());
        });
    }

    /// Runs the scenarios, and returns their outcomes and whether they passed.
    async fn outcomes(
        &self,
        class_path: &str,
        name_server: &str,
        hosts: &str,
    ) -> BTreeMap<String, String> {
        let main = [&["Scenarios", name_server], self.scenarios].concat();
        let output = classic::java(class_path, &[], &[hosts], &main).await;
        let mut outcomes = parse(&output);
        for &name in self.scenarios {
            let passed = output.lines().any(|line| line.starts_with(&format!("ok {name} ")));
            outcomes.insert(name.to_owned(), if passed { "passes" } else { FAILS }.to_owned());
        }
        outcomes
    }
}
