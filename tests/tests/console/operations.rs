//! Runs each destructive operation through `mqadmin` and through Chromium, and compares its plan with
//! what then happens: on a healthy cluster, and with one of two broker groups down.

use std::fs;
use std::time::Duration;

use futures::future::join_all;
use raftmq_client::{ClientConfig, FilterExpression, Message, Producer, SimpleConsumer};
use serde_json::{Value, json};
use tests::binaries::program;
use tests::cluster::CATCH_UP;
use tests::mqadmin::{self, TIMEOUT};
use tests::network::on_loopback_only;
use tests::{Cluster, browser, eventually};

use crate::{console_url, run};

const HOUR: Duration = Duration::from_hours(1);

struct Operation {
    name: &'static str,
    /// `NAME` stands for the topic, and for its consumer group.
    command: &'static str,
    /// The console's action, and its fields.
    action: &'static str,
    /// The words that follow the count in the plan.
    counted: &'static str,
    /// The same count, from the state before and after.
    observed: fn(State, State) -> u64,
    /// That count on each broker group.
    expected: u64,
}

const OPERATIONS: [Operation; 7] = [
    Operation {
        name: "delete",
        command: "deleteTopic -t NAME",
        action: "delete-topic?name=NAME",
        counted: "stored messages",
        observed: |before, after| before.stored - after.stored,
        expected: 10,
    },
    Operation {
        name: "purge",
        command: "purgeMessages -t NAME -e now",
        action: "purge?topic=NAME&everything=on",
        counted: "stored messages",
        observed: |before, after| before.stored - after.stored,
        expected: 10,
    },
    Operation {
        name: "skip",
        command: "skipAccumulatedMessage -g NAME -t NAME",
        action: "reset?group=NAME&topic=NAME&to=end",
        counted: "unread messages skipped",
        observed: |before, after| before.lag - after.lag,
        expected: 3,
    },
    Operation {
        name: "rewind",
        command: "resetOffsetByTime -g NAME -t NAME -s 0",
        action: "reset?group=NAME&topic=NAME&to=begin",
        counted: "consumed messages delivered again",
        observed: |before, after| after.lag - before.lag,
        expected: 7,
    },
    Operation {
        name: "redrive",
        command: "dlqRedrive -g NAME",
        action: "redrive?group=NAME",
        counted: "messages of NAME delivered again to NAME",
        observed: |before, after| after.lag - before.lag,
        expected: 2,
    },
    Operation {
        name: "ungroup",
        command: "deleteSubGroup -g NAME",
        action: "delete-group?name=NAME",
        counted: "messages of NAME that NAME has not consumed",
        observed: |before, after| before.behind_offsets - after.behind_offsets,
        expected: 3,
    },
    Operation {
        name: "forget",
        command: "forgetTopic -g NAME -t NAME",
        action: "forget-topic?group=NAME&topic=NAME",
        counted: "messages of NAME that NAME has not consumed",
        observed: |before, after| before.lag - after.lag,
        expected: 3,
    },
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    stored: u64,
    lag: u64,
    /// The lag in the queues in which the consumer group has an offset above 0.
    behind_offsets: u64,
}

const PREPARED: State = State { stored: 20, lag: 6, behind_offsets: 6 };

/// One operation through one front end, on a topic of its own.
struct Case {
    operation: &'static Operation,
    name: String,
    is_in_browser: bool,
    has_one_down: bool,
}

/// The texts that a front end has shown.
struct Shown {
    plan: String,
    outcome: String,
}

async fn mqadmin(cluster: &Cluster, line: &str) -> (i32, String) {
    mqadmin::run(cluster, &cluster.nameservers[0].address.to_string(), line, TIMEOUT).await
}

async fn ok(cluster: &Cluster, line: &str) -> String {
    let (code, output) = mqadmin(cluster, line).await;
    assert_eq!(code, 0, "{line}: {output}");
    output
}

impl Case {
    fn fill(&self, text: &str) -> String {
        text.replace("NAME", &self.name)
    }

    /// On each broker group: offset 0 is in flight, 1 and 2 are dead letters, 3 to 7 are acknowledged,
    /// and 8 and 9 were not delivered.
    async fn prepare(&self, cluster: &Cluster) {
        let name = &self.name;
        ok(cluster, &format!("updateTopic -t {name} -w 1")).await;
        ok(cluster, &format!("updateSubGroup -g {name} -r 0")).await;
        ok(cluster, &format!("resetOffsetByTime -g {name} -t {name} -s 0 --yes")).await;

        let config = ClientConfig::new(&cluster.nameservers[0].address.to_string()).unwrap();
        let producer = Producer::builder(config.clone()).topic(name).build().await.unwrap();
        let send = async |count| {
            for _ in 0..count {
                producer.send(Message::new(name, "body")).await.unwrap();
            }
        };
        send(16).await;

        let consumer =
            SimpleConsumer::builder(config, name).await_duration(Duration::from_millis(200));
        let consumer = consumer.subscribe(name, FilterExpression::all()).build().await.unwrap();
        let mut received = Vec::new();
        eventually("all are delivered", CATCH_UP, async || {
            received.extend(consumer.receive(16, HOUR).await.unwrap_or_default());
            if received.len() == 16 { Ok(()) } else { Err(received.len().to_string()) }
        })
        .await;
        for message in &mut received {
            match message.offset() {
                0 => {}
                1 | 2 => consumer
                    .change_invisible_duration(message, Duration::from_secs(1))
                    .await
                    .unwrap(),
                _ => consumer.ack(message).await.unwrap(),
            }
        }

        send(4).await;
        eventually("two of each broker group are dead letters", CATCH_UP, async || {
            let state = self.state(cluster).await;
            if state == PREPARED { Ok(()) } else { Err(format!("{state:?}")) }
        })
        .await;
        // The hold on offset 0 outlasts the consumer.
        consumer.close().await;
    }

    async fn state(&self, cluster: &Cluster) -> State {
        // A deleted topic or consumer group has nothing.
        let read = async |command: &str| match mqadmin(cluster, &self.fill(command)).await {
            (0 | 3, output) => {
                serde_json::Deserializer::from_str(&output).into_iter().next().unwrap().unwrap()
            }
            (_, output) if output.contains("does not exist") => Value::Null,
            (_, output) => panic!("{output}"),
        };
        let status: Value = read("topicStatus -t NAME --json").await;
        let progress: Value = read("consumerProgress -g NAME --json").await;

        let queues = status["queues"].as_array().into_iter().flatten();
        let held = |queue: &Value| {
            queue["max_offset"].as_u64().unwrap() - queue["min_offset"].as_u64().unwrap()
        };
        let begun = progress["queues"].as_array().into_iter().flatten();
        let begun = begun.filter(|queue| queue["next_offset"] != 0);

        State {
            stored: queues.map(held).sum(),
            lag: progress["lag"].as_u64().unwrap_or(0),
            behind_offsets: begun.map(|queue| queue["lag"].as_u64().unwrap()).sum(),
        }
    }

    async fn run_mqadmin(&self, cluster: &Cluster) -> Shown {
        let command = self.fill(self.operation.command);
        let (plan_code, plan) = mqadmin(cluster, &format!("{command} --dryRun")).await;
        let (code, outcome) = mqadmin(cluster, &format!("{command} --yes")).await;

        let expected = if self.has_one_down { 3 } else { 0 };
        assert_eq!([plan_code, code], [expected; 2], "{command}: {plan}\n{outcome}");
        Shown { plan, outcome }
    }

    fn count_in(&self, text: &str) -> Option<u64> {
        let (before_words, _) = text.split_once(&self.fill(self.operation.counted))?;
        before_words.split_whitespace().next_back()?.parse().ok()
    }

    async fn check(&self, cluster: &Cluster, Shown { plan, outcome }: &Shown) {
        let name = &self.name;
        let after = self.state(cluster).await;
        let observed = (self.operation.observed)(PREPARED, after);

        // A member may be connected to the broker group that is down.
        if self.has_one_down && self.operation.name == "forget" {
            assert_eq!(observed, 0, "{name}");
            assert!(outcome.contains("nothing was changed anywhere"), "{name}: {outcome}");
            return;
        }

        assert_eq!(self.count_in(plan), Some(observed), "{name}: {plan}");
        if self.is_in_browser {
            assert_eq!(self.count_in(outcome), Some(observed), "{name}: {outcome}");
        }
        assert_eq!(
            observed,
            self.operation.expected * if self.has_one_down { 1 } else { 2 },
            "{name}"
        );

        let is_partial = outcome.contains("done on broker-a; not done on broker-b");
        assert_eq!(is_partial, self.has_one_down, "{name}: {outcome}");
        assert_eq!(plan.contains("broker-b has no leader"), self.has_one_down, "{name}: {plan}");
    }
}

/// `kills` is the process that dies between the review and the confirmation.
async fn run_browser(cluster: &Cluster, cases: &[&Case], kills: Option<u32>) -> Vec<Shown> {
    let actions: Vec<_> = cases.iter().map(|case| case.fill(case.operation.action)).collect();
    let file = cluster.scratch.path().join("shown.json");
    let variables = [
        format!("SHOWN={}", file.display()),
        format!("CONSOLE={}", console_url(|| cluster.nameservers[0].process().log()).await),
        format!("NODE_PATH={}", browser::installed().join("node_modules").display()),
        format!("ACTIONS={}", json!(actions)),
        format!("MQADMIN={}", program("mqadmin").display()),
        format!("NAMESRV_ADDR={}", cluster.nameservers[0].address),
        format!("KILLS={}", json!(kills)),
    ];
    run("operations.js", cluster.scratch.path(), &variables).await;

    let shown = fs::read(file).unwrap();
    let shown: Vec<[String; 2]> = serde_json::from_slice(&shown).unwrap();
    shown.into_iter().map(|[plan, outcome]| Shown { plan, outcome }).collect()
}

#[test]
fn console_and_mqadmin_do_what_their_plans_say() {
    browser::installed();
    on_loopback_only("operations::console_and_mqadmin_do_what_their_plans_say", async {
        let cluster = Cluster::of(1).groups(2).set("limits.invisible_min", "1s").lay_out().await;
        cluster.nameservers[0].process().set_extra(vec!["--console=127.0.0.1:0".into()]);
        cluster.nameservers[0].start();
        for group in &cluster.groups {
            group.start();
            group.leader().await;
        }
        let has_both = async || {
            let (code, output) = mqadmin(&cluster, "updateTopic -t probe -b broker-b").await;
            if code == 0 { Ok(()) } else { Err(output) }
        };
        eventually("both broker groups serve", CATCH_UP, &has_both).await;

        for has_one_down in [false, true] {
            let mut cases = Vec::new();
            for (operation, is_in_browser) in
                OPERATIONS.iter().flat_map(|one| [(one, false), (one, true)])
            {
                let name = format!("{}-{is_in_browser}-{has_one_down}", operation.name);
                cases.push(Case { operation, name, is_in_browser, has_one_down });
            }
            join_all(cases.iter().map(|case| case.prepare(&cluster))).await;
            let (in_browser, in_mqadmin): (Vec<_>, Vec<_>) =
                cases.iter().partition(|case| case.is_in_browser);

            let second = cluster.groups[1].nodes[0].process().pid();
            let mut shown =
                run_browser(&cluster, &in_browser, second.filter(|_| has_one_down)).await;
            shown.extend(join_all(in_mqadmin.iter().map(|case| case.run_mqadmin(&cluster))).await);

            if has_one_down {
                cluster.groups[1].kill();
                cluster.groups[1].start();
                eventually("broker-b is back", CATCH_UP, &has_both).await;
            }
            let cases = in_browser.iter().chain(&in_mqadmin);
            join_all(cases.zip(&shown).map(|(case, shown)| case.check(&cluster, shown))).await;
        }

        let log = cluster.nameservers[0].process().log();
        let is_partial = |line: &str| line.contains("PurgeMessages") && line.contains("partial");
        assert_eq!(log.lines().filter(|line| is_partial(line)).count(), 2, "{log}");
        cluster.no_panics();
    });
}
