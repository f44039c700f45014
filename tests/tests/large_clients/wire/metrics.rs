//! The metrics of RocketMQ 5 and of RaftMQ after the same requests: a query that selects a series
//! there must select one here.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::rocketmq::{self, RocketMq};
use tests::{Cluster, binaries, eventually, http};

use super::{BROKER_CONF, JAVA_5, Servers, rocketmq_servers, script};
use crate::differential::until_registered;
use crate::outcomes::assert_listed;

const EXPORTER_CONF: &str = "metricsExporterType=PROM
metricsPromExporterHost=127.0.0.1
metricsPromExporterPort=5557
";
/// The labels whose values a query is likely to name.
const SELECTED: [&str; 7] = [
    "consume_mode",
    "language",
    "node_type",
    "protocol_type",
    "storage_medium",
    "storage_type",
    "version",
];
/// The requests whose latency is measured here.
const TIMED: [&str; 10] = [
    "ack_message",
    "change_message_invisibletime",
    "end_transaction",
    "lite_pull_message",
    "pop_message",
    "pull_message",
    "send_batch_message",
    "send_message",
    "send_message_v2",
    "update_consumer_offset",
];

#[derive(Debug)]
struct Series {
    name: String,
    labels: BTreeMap<String, String>,
    value: f64,
}

impl Series {
    fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }
}

async fn scrape(address: SocketAddr) -> Vec<Series> {
    let page = eventually("a page of metrics", CATCH_UP, async || {
        http::get_async(address, "/metrics").await.map_err(|error| format!("{address}: {error:#}"))
    })
    .await;
    let series = page.lines().filter(|line| line.starts_with("rocketmq_")).map(|line| {
        let (name, rest) = line.split_once('{').expect("labels");
        let (labels, value) = rest.rsplit_once("} ").expect("a value");
        let labels = labels.split(',').filter_map(|label| label.split_once('='));
        Series {
            name: name.to_owned(),
            labels: labels.map(|(name, it)| (name.to_owned(), it.replace('"', ""))).collect(),
            value: value.split(' ').next().and_then(|it| it.parse().ok()).expect("a number"),
        }
    });
    series.collect()
}

/// What a query can rely on: names, labels, and some values of labels.
fn facts(page: &[Series]) -> BTreeSet<(String, String)> {
    let mut facts = BTreeSet::new();
    for series in page {
        let suffix =
            ["_bucket", "_count", "_sum"].iter().find_map(|it| series.name.strip_suffix(it));
        let mut add = |fact| facts.insert((suffix.unwrap_or(&series.name).to_owned(), fact));
        add(String::new());
        // OpenTelemetry's exporter names itself.
        for (label, value) in series.labels.iter().filter(|it| !it.0.starts_with("otel_")) {
            add(if SELECTED.contains(&label.as_str()) {
                format!("{label}={value}")
            } else {
                label.clone()
            });
        }
        if TIMED.contains(&series.label("request_code")) {
            let values = ["request_code", "response_code", "result"].map(|it| series.label(it));
            add(values.join(" "));
        }
    }
    facts
}

/// A member of `lagging` pulls 20 messages and commits 5. It stays one while the connection is open.
async fn lag_behind(servers: Servers) -> Connection {
    let mut broker = Connection::open(servers.broker).await;
    let request = |code, fields: &str| {
        let fields = fields.split(' ').filter_map(|field| field.split_once('='));
        fields.fold(Frame::new(code), |frame, (name, value)| frame.with(name, value))
    };
    let topic = "topic=orders defaultTopic=TBW102 readQueueNums=1 writeQueueNums=1 perm=6 topicFilterType=SINGLE_TAG";
    broker.ok(request(17, topic)).await;
    let heartbeat = r#"{"clientID":"c","producerDataSet":[{"groupName":"shop"}],"consumerDataSet":[{
        "groupName":"lagging","consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING",
        "subscriptionDataSet":[{"topic":"orders","subString":"*","expressionType":"TAG"}]}]}"#;
    broker.ok(Frame::new(34).with_body(heartbeat)).await;
    for _ in 0..20 {
        broker
            .ok(request(310, "a=shop b=orders c=TBW102 d=1 e=0 f=0 g=0 h=0").with_body("x"))
            .await;
    }
    let queue = "consumerGroup=lagging topic=orders queueId=0";
    let pull =
        "queueOffset=0 maxMsgNums=32 sysFlag=0 commitOffset=0 suspendTimeoutMillis=0 subVersion=0";
    eventually("all are pulled", CATCH_UP, async || {
        let response = broker.call(request(11, &format!("{queue} {pull}"))).await;
        (response.field("nextBeginOffset") == Some("20")).then_some(()).ok_or(response.remark)
    })
    .await;
    broker.ok(request(15, &format!("{queue} commitOffset=5"))).await;
    broker
}

/// The lag, the messages in flight and the ready ones, and whether one waits for its delivery.
fn backlog(page: &[Series]) -> [f64; 4] {
    let sum = |name: &str| -> f64 {
        let is_wanted = |it: &&Series| it.name == name && it.label("consumer_group") == "lagging";
        page.iter().filter(is_wanted).map(|it| it.value).sum()
    };
    ["lag_messages", "inflight_messages", "ready_messages", "queueing_latency_milliseconds"]
        .map(|name| sum(&format!("rocketmq_consumer_{name}")))
}

#[test]
fn queries_for_rocketmq_select_the_same_series() {
    let jars = rocketmq::install();
    tests::network::on_loopback_only(
        "wire::metrics::queries_for_rocketmq_select_the_same_series",
        async {
            let _server =
                RocketMq::start_classic(jars, &[BROKER_CONF, EXPORTER_CONF].concat()).await;
            until_registered().await;
            let cluster = Cluster::of(1).start().await;
            let node = &cluster.nodes[0].addresses;
            let own = Servers { name_server: cluster.nameservers[0].address, broker: node.client };
            let mut steps = script::steps();
            // A deleted topic has no series.
            steps.retain(|step| !step.name.starts_with("delete-"));
            // These leave a half message and a delayed one.
            steps.retain(|step| !["roll-back-by-key", "recall"].contains(&step.name));
            let mut pages = Vec::new();
            let exporter = "127.0.0.1:5557".parse().expect("an address");
            for (servers, metrics) in [(own, node.metrics), (rocketmq_servers(), exporter)] {
                script::run(&steps, JAVA_5, servers, None).await;
                let _member = lag_behind(servers).await;
                pages.push(scrape(metrics).await);
            }
            cluster.finish().await;

            let ours = facts(&pages[0]);
            let theirs = facts(&pages[1]);
            let manual = binaries::repository().join("docs/operations/metrics.md");
            let manual = std::fs::read_to_string(manual).expect("the manual");
            let (_, absent) = manual.split_once("| absent | instead |").expect("a table");
            let is_named = |name: &str| {
                let stem = name.trim_end_matches("_milliseconds").trim_end_matches("_bytes");
                absent.contains(&format!("`{stem}"))
            };
            let is_exported = |name: &str| ours.contains(&(name.to_owned(), String::new()));
            let found = theirs.difference(&ours).filter_map(|(name, fact)| match fact.as_str() {
                "" => (!is_named(name)).then(|| format!("{name} is absent")),
                _ => is_exported(name).then(|| format!("{name}: no {fact}")),
            });
            assert_listed("tests/tests/large_clients/wire/metrics.txt", &found.collect());
            assert_eq!(backlog(&pages[0]), backlog(&pages[1]));
        },
    );
}
