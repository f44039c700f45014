//! A broker's telemetry: log lines as JSON, and metrics pushed by OTLP.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use parking_lot::Mutex;
use serde_json::Value;
use tests::address::Host;
use tests::cluster::ELECTION;
use tests::process::Process;
use tests::scratch::Scratch;
use tests::{Cluster, binaries, eventually, http_server};
use tokio::net::TcpListener;

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_events_are_logged_as_json_lines() {
    let cluster = Cluster::of(3).set("tracing.format", "json").start().await;
    cluster.topic("orders", 2).await;
    let (leader, before) = cluster.leader().await;
    leader.stop().await;
    cluster.leader_after(before.term).await;
    let log = leader.process().log();
    let mut logged: BTreeMap<String, u32> = BTreeMap::new();
    for line in log.lines().filter(|line| !line.is_empty()) {
        let line: Value = serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line}"));
        for key in ["timestamp", "level", "target"] {
            assert!(line[key].is_string(), "{key} is missing: {line}");
        }
        let message = line["fields"]["message"].as_str().expect("a message");
        *logged.entry(message.to_owned()).or_default() += 1;
        match message {
            "serving" => {
                assert_eq!(line["fields"]["broker"], "broker-a", "{line}");
                assert!(line["fields"]["client_addr"].is_string(), "{line}");
            }
            "topic set" => assert_eq!(line["fields"]["topic"], "orders", "{line}"),
            _ => {}
        }
    }
    for event in
        ["serving", "leading", "topic set", "stopping", "leadership transferred", "stopped"]
    {
        assert_eq!(logged.get(event), Some(&1), "{event}: {logged:#?}");
    }
    leader.start();
    cluster.finish().await;
}

/// A fake OTLP collector that keeps the last request.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Option<Request<Bytes>>>>);

impl Collector {
    /// Returns the port.
    async fn listen(&self) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        let last = Arc::clone(&self.0);
        tokio::spawn(http_server::serve(listener, move |request| {
            *last.lock() = Some(request);
            String::new()
        }));
        port
    }

    fn last(&self) -> Result<Request<Bytes>, &'static str> {
        self.0.lock().clone().ok_or("no request yet")
    }
}

/// Decodes an export with the OpenTelemetry project's own Python classes.
fn decoded(body: &[u8]) -> Value {
    const PROGRAM: &str = "
import sys
from google.protobuf.json_format import MessageToJson
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import (
    ExportMetricsServiceRequest as Request)
print(MessageToJson(Request.FromString(sys.stdin.buffer.read())))
";
    let python = std::env::var("MQTEST_PYTHON").unwrap_or_else(|_| "python3".into());
    let mut python = Command::new(python)
        .args(["-c", PROGRAM])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("python starts");
    use std::io::Write;
    python.stdin.take().expect("a pipe").write_all(body).expect("it reads");
    let output = python.wait_with_output().expect("it finishes");
    assert!(output.status.success(), "set MQTEST_PYTHON, see CONTRIBUTING.md");
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn otlp_export_decodes_with_the_official_classes() {
    let collector = Collector::default();
    let port = collector.listen().await;
    let endpoint = format!("http://127.0.0.1:{port}");
    let cluster = Cluster::of(1).set("otlp.endpoint", &endpoint).set("otlp.interval", "1s");
    let cluster = cluster.start().await;
    cluster.topic("orders", 2).await;
    assert_eq!(cluster.producer("orders").send(7, 1).await, 7);
    let metrics = eventually("seven messages are reported", ELECTION, async || {
        let request = collector.last()?;
        assert_eq!((request.method().as_str(), request.uri().path()), ("POST", "/v1/metrics"));
        assert_eq!(request.headers()["content-type"], "application/x-protobuf");
        let push = decoded(request.body());
        let metrics = push["resourceMetrics"][0].clone();
        let of = |name: &str| {
            let all = metrics["scopeMetrics"][0]["metrics"].as_array().expect("metrics").iter();
            all.clone().find(|metric| metric["name"] == name).cloned()
        };
        let sent = of("raftmq_sent_messages").ok_or("raftmq_sent_messages is missing")?;
        match sent["sum"]["dataPoints"][0]["asDouble"].as_f64() {
            Some(7.0) => Ok(metrics),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    let attributes = metrics["resource"]["attributes"].to_string();
    for word in ["raftmq-broker", "DefaultCluster", "broker-a-1"] {
        assert!(attributes.contains(word), "{attributes}");
    }
    let all = metrics["scopeMetrics"][0]["metrics"].as_array().expect("metrics");
    let of = |name: &str| all.iter().find(|metric| metric["name"] == name).expect(name);
    let sum = &of("rocketmq_messages_in")["sum"];
    assert_eq!(sum["aggregationTemporality"], "AGGREGATION_TEMPORALITY_CUMULATIVE");
    assert_eq!(sum["isMonotonic"], true);
    let calls = &of("raftmq_call_seconds")["histogram"]["dataPoints"][0];
    let counts = calls["bucketCounts"].as_array().expect("buckets");
    assert_eq!(counts.len(), calls["explicitBounds"].as_array().expect("bounds").len() + 1);
    assert_eq!(of("raftmq_raft_term")["gauge"]["dataPoints"].as_array().map(Vec::len), Some(1));
    cluster.finish().await;
}

/// Its lifecycle messages are the same as a broker's.
#[tokio::test(flavor = "multi_thread")]
async fn nameserver_exports_metrics_and_logs_json() {
    let collector = Collector::default();
    let endpoint = format!("otlp.endpoint=http://127.0.0.1:{}", collector.listen().await);
    let scratch = Scratch::new();
    let listen = Host::reserve().free_port().to_string();
    let arguments = ["--listen", &listen, "--set", &endpoint, "--set", "otlp.interval=1s"];
    let arguments = arguments.into_iter().chain(["--set", "tracing.format=json"]);
    let arguments: Vec<OsString> = arguments.map(OsString::from).collect();
    let program = binaries::program("namesrv");
    let log = scratch.path().join("namesrv.log");
    let mut nameserver = Process::new("namesrv".into(), program, arguments, log);
    nameserver.start();
    let metrics = eventually("its metrics arrive", ELECTION, async || {
        Ok(decoded(collector.last()?.body())["resourceMetrics"][0].clone())
    })
    .await;
    let attributes = metrics["resource"]["attributes"].to_string();
    assert!(attributes.contains("raftmq-namesrv") && attributes.contains(&listen), "{attributes}");
    let names = metrics["scopeMetrics"][0]["metrics"].to_string();
    assert!(names.contains("raftmq_namesrv_leaders"), "{names}");
    nameserver.terminate();
    nameserver.exit(ELECTION).await.expect("it finishes");
    let log = nameserver.log();
    let logged: Vec<String> = log
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap_or_else(|e| panic!("{e}: {line}")))
        .map(|line| line["fields"]["message"].as_str().expect("a message").to_owned())
        .collect();
    assert_eq!(logged, ["starting namesrv", "serving", "stopping", "stopped"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_collector_is_logged_once() {
    let cluster = Cluster::of(1).set("otlp.endpoint", "http://127.0.0.1:1");
    let cluster = cluster.set("otlp.interval", "1s").start().await;
    let (leader, _) = cluster.leader().await;
    let lines =
        || leader.process().log().matches("failed to export metrics to the OTLP collector").count();
    eventually("the failure is logged", ELECTION, async || match lines() {
        0 => Err("no line".to_owned()),
        _ => Ok(()),
    })
    .await;
    tests::throughout("the failure is logged once", Duration::from_secs(3), async || {
        match lines() {
            1 => Ok(()),
            more => Err(format!("{more} lines")),
        }
    })
    .await;
    cluster.finish().await;
}
