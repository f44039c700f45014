//! A JVM that runs `FaultLoad.java`, and the events that it prints.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde_json::Value;
use tests::process::Process;
use tests::{Cluster, classic};

pub(crate) const PRODUCERS: [&str; 3] = ["sync", "async", "selector"];
pub(crate) const CONSUMERS: [&str; 2] = ["push", "orderly"];

/// Client versions, with their class paths.
pub(crate) static VERSIONS: LazyLock<[(&str, String); 2]> =
    LazyLock::new(|| ["4.9.8", "5.5.0"].map(|version| (version, classic::install_load(version))));

/// A message that a producer got acknowledged, or that a consumer received.
#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) millisecond: u64,
    pub(crate) body: String,
    pub(crate) broker: String,
    pub(crate) queue: u32,
    pub(crate) offset: u64,
}

/// The history of one producer or consumer.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) events: Vec<Event>,
    pub(crate) failures: Vec<String>,
    /// The broker group, queue and offset of each request 15.
    pub(crate) commits: BTreeSet<(String, u32, u64)>,
    /// The broker group and id of each queue that it has unlocked, and not consumed from since.
    pub(crate) released: BTreeSet<(String, u32)>,
}

pub(crate) type Histories = BTreeMap<&'static str, History>;

#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) version: &'static str,
    pub(crate) topic: String,
    process: Process,
}

impl Load {
    pub(crate) fn start(
        cluster: &Cluster,
        (version, class_path): &(&'static str, String),
        name_servers: &str,
        topic: &str,
    ) -> Self {
        let home = format!("-Duser.home={}", cluster.scratch.path().join(topic).display());
        let small = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m"];
        let arguments = [&home, "-cp", class_path, "FaultLoad", name_servers, topic];
        let arguments = small.into_iter().chain(arguments).map(Into::into).collect();
        let log = cluster.scratch.path().join(format!("{topic}.log"));
        let mut process = Process::new(topic.to_owned(), "java".into(), arguments, log);
        process.start();
        Self { version, topic: topic.to_owned(), process }
    }

    pub(crate) fn histories(&self) -> Histories {
        let clients = PRODUCERS.into_iter().chain(CONSUMERS);
        let mut histories: Histories = clients.map(|name| (name, History::default())).collect();
        let log = self.process.log();
        for line in log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            let words: Vec<_> = line.split(' ').collect();
            let Some(history) = words.get(1).and_then(|name| histories.get_mut(*name)) else {
                continue;
            };
            match words[..] {
                [millisecond, _, "ok", body, broker, queue, offset] => {
                    let event = Event {
                        millisecond: millisecond.parse().expect("a time"),
                        body: body.to_owned(),
                        broker: broker.to_owned(),
                        queue: queue.parse().expect("a queue"),
                        offset: offset.parse().expect("an offset"),
                    };
                    history.released.remove(&(event.broker.clone(), event.queue));
                    history.events.push(event);
                }
                [_, _, "unlock", body] => history.released.extend(self.unlocked_queues(body)),
                [_, _, "commit", broker, queue, offset] => {
                    // Clients send -1 for a queue without an offset.
                    let queue = queue.parse().expect("a queue");
                    let offset = offset.parse().ok();
                    history.commits.extend(offset.map(|offset| (broker.to_owned(), queue, offset)));
                }
                _ => history.failures.push(line.to_owned()),
            }
        }
        histories
    }

    /// The queues of this load's topic in the body of an unlock request.
    fn unlocked_queues(&self, body: &str) -> Vec<(String, u32)> {
        let body: Value = serde_json::from_str(body).expect("JSON");

        let mut queues = Vec::new();
        for queue in body["mqSet"].as_array().expect("queues") {
            if queue["topic"] == self.topic {
                let broker = queue["brokerName"].as_str().expect("a broker group");
                let id = serde_json::from_value(queue["queueId"].clone()).expect("a queue");
                queues.push((broker.to_owned(), id));
            }
        }
        queues
    }

    /// Whether both consumers have each message of `sent`, at the position that its send returned.
    pub(crate) fn has_received(&self, sent: &Histories) -> Result<(), String> {
        let now = self.histories();
        for consumer in CONSUMERS {
            let received: BTreeSet<_> = now[consumer].events.iter().map(Event::key).collect();
            let mut acknowledged = PRODUCERS.iter().flat_map(|producer| &sent[producer].events);
            if let Some(event) = acknowledged.find(|event| !received.contains(&event.key())) {
                return Err(format!("{} {consumer} lacks {event:?}", self.version));
            }
        }
        Ok(())
    }

    /// The orderly consumer may see a message again, but must skip none.
    pub(crate) fn assert_order(&self) {
        let mut next = BTreeMap::new();
        for event in &self.histories()["orderly"].events {
            let expected = next.insert((&event.broker, event.queue), event.offset + 1);
            assert!(event.offset <= expected.unwrap_or(0), "{} skipped to {event:?}", self.version);
        }
    }
}

impl Event {
    fn key(&self) -> (&str, &str, u32, u64) {
        (&self.body, &self.broker, self.queue, self.offset)
    }
}
