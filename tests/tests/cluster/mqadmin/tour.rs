//! Runs every command once, on a cluster that is prepared for it.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use proto::v2;
use raftmq_client::{ClientConfig, FilterExpression, Message, Producer, SimpleConsumer};
use serde_json::Value;
use tests::binaries::{program, repository};
use tests::cluster::ELECTION;
use tests::mqadmin::{self, SOON, TIMEOUT};
use tests::security::Secured;
use tests::{Cluster, eventually};

use super::{local_cluster::LocalCluster, manual, terminal, tier};
use crate::calls::wait_until_pending;
use crate::standby::regions::Regions;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    Check,
    WriteSchema,
    WriteManual,
}

pub(crate) struct Tour {
    cluster: Cluster,
    endpoint: String,
    /// Flags added to every step, and omitted from the manual.
    credentials: String,
    mode: Mode,
    schema: BTreeMap<String, String>,
    printed: BTreeMap<String, (String, String)>,
}

fn schema_path() -> PathBuf {
    repository().join("tests/tests/cluster/mqadmin/schema.txt")
}

/// The keys of each command's JSON.
pub(crate) fn schema() -> BTreeMap<String, String> {
    let text = fs::read_to_string(schema_path()).unwrap_or_default();
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    lines.map(|(name, shape)| (name.to_owned(), shape.to_owned())).collect()
}

/// The keys of a value. For a list, those of its first element.
fn shape(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            let field = |(name, value): (&String, &Value)| match shape(value) {
                inner if inner.is_empty() => name.clone(),
                inner => format!("{name}:{inner}"),
            };
            let fields: Vec<String> = fields.iter().map(field).collect();
            format!("{{{}}}", fields.join(","))
        }
        Value::Array(list) => format!("[{}]", list.first().map(shape).unwrap_or_default()),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => String::new(),
    }
}

impl Tour {
    pub(crate) async fn begin() -> Self {
        let mode = match std::env::var("MQADMIN_WRITE").as_deref() {
            Ok("schema") => Mode::WriteSchema,
            Ok("manual") => Mode::WriteManual,
            _ => Mode::Check,
        };
        let cluster = Cluster::of(3).start().await;
        let endpoint = cluster.nameservers[0].address.to_string();
        let schema = BTreeMap::new();
        let printed = BTreeMap::new();
        Self { cluster, endpoint, credentials: String::new(), mode, schema, printed }
    }

    async fn unrecorded(&self, line: &str) -> Value {
        mqadmin::json(&self.cluster, &self.endpoint, line).await
    }

    /// Runs and records a command. Returns its JSON, or `None` when writing the manual.
    async fn step(&mut self, line: &str) -> Option<Value> {
        let endpoint = self.endpoint.clone();
        self.step_at(&endpoint, line).await
    }

    async fn step_at(&mut self, endpoint: &str, line: &str) -> Option<Value> {
        let name = line.split_whitespace().next().expect("a command").to_owned();
        let signed = format!("{line} {}", self.credentials);
        if self.mode == Mode::WriteManual {
            let (code, output) = mqadmin::run(&self.cluster, endpoint, &signed, TIMEOUT).await;
            assert_eq!(code, 0, "{line}: {output}");
            let scratch = self.cluster.scratch.path().display().to_string();
            let tidy = |text: &str| text.replace(&scratch, "/backups");
            self.printed.insert(name, (tidy(line), tidy(&output)));
            return None;
        }
        let output = mqadmin::json(&self.cluster, endpoint, &signed).await;
        self.schema.insert(name, shape(&output));
        Some(output)
    }

    pub(crate) async fn run(mut self) {
        self.topics_and_messages().await;
        self.consumers().await;
        self.transactions().await;
        self.files().await;
        self.brokers().await;
        self.members().await;
        self.second_broker().await;
        self.deletions().await;
        self.local_cluster().await;
        self.continuous_backup().await;
        self.tiered_storage().await;
        self.standby().await;
        self = self.secured().await;
        self.users().await;
        match self.mode {
            Mode::Check => self.compare(),
            Mode::WriteSchema => {
                let line = |(name, shape): (&String, &String)| format!("{name} {shape}\n");
                let text: String = self.schema.iter().map(line).collect();
                fs::write(schema_path(), text).expect("the schema can be written");
            }
            Mode::WriteManual => manual::write(&self.printed),
        }
        self.cluster.finish().await;
    }

    async fn continuous_backup(&mut self) {
        let url = format!("file://{}/mq", self.cluster.scratch.path().display());
        let node = self.cluster.lay_out_group(1).nodes[0].clone();
        self.cluster.groups.pop();
        let peers = format!("raft_peers=1={}", node.addresses.raft);
        let settings =
            ["broker_name=broker-a", &peers, &format!("backup.url={url}"), "backup.interval=1s"];
        node.set_arguments(settings.map(|setting| format!("--set={setting}").into()).into());
        node.start();
        node.says(0, "snapshot backed up").await;
        node.stop().await;
        let listed = self.unrecorded(&format!("listBackups --from {url}")).await;
        let id = listed["backups"][0]["backup_id"].as_str().expect("an id");
        self.step(&format!("listBackups --from {url}")).await;
        self.step(&format!("verifyBackup --from {url}")).await;
        self.step(&format!("deleteBackup --from {url} --backupId {id} --yes")).await;
    }

    async fn tiered_storage(&mut self) {
        let store = self.cluster.scratch.path().join("tier");
        let (cluster, object) = tier::start(&store, 1).await;
        let endpoint = cluster.nameservers[0].address.to_string();
        for line in ["tierStatus -t events", "verifyTier", "adoptTierObjects -b broker-a --yes"] {
            self.step_at(&endpoint, line).await;
        }
        fs::remove_file(store.join(&object)).expect("the object exists");
        let skip = format!("skipTierObject -b broker-a --object {object} --yes");
        self.step_at(&endpoint, &skip).await;
        cluster.finish().await;
    }

    async fn standby(&mut self) {
        let regions = Regions::start(Cluster::of(1), 1, &[]).await;
        let first = regions.at_first();
        let second = regions.at_second();
        self.step_at(&second.to_string(), "standbyStatus").await;
        let standby = &regions.second[0].nodes[0];
        standby.kill();
        regions.expect(first, "sendMessage -t orders -p hello", 0, "").await;
        regions.kill_first();
        standby.start();
        regions.until_status(second, "the standby is back", |it| it["leader_id"] == 0).await;
        self.step_at(&second.to_string(), "promoteStandby --yes").await;
        regions.first.heal();
        regions.until_superseded(first, 1).await;
        let lost = self.cluster.scratch.path().join("lost");
        self.step_at(&first.to_string(), &format!("exportLostMessages --dir {}", lost.display()))
            .await;
        self.step_at(&first.to_string(), "rejoinStandby --yes").await;
        regions.until_nothing_is_missing(first).await;
        self.step_at(&first.to_string(), "switchToStandby --yes").await;
        self.step_at(&first.to_string(), "resumeRegion --yes").await;
        regions.finish().await;
    }

    fn compare(&self) {
        let expected = schema();
        for (name, found) in &self.schema {
            let expected = expected.get(name).map_or("", String::as_str);
            assert_eq!(found, expected, "{name} --json");
        }
    }

    fn config(&self) -> ClientConfig {
        ClientConfig::new(&self.endpoint).expect("an address")
    }

    async fn topics_and_messages(&mut self) {
        self.step("updateTopic -c DefaultCluster -t orders -w 4").await;
        self.cluster.topic_of("reminders", 1, v2::MessageType::Delay).await;
        self.cluster.topic_of("payments", 1, v2::MessageType::Transaction).await;
        self.cluster.topic("orders", 4).await;
        self.unrecorded("updateTopic -t chat -a +message.type=LITE").await;
        self.unrecorded("updateSubGroup -g gateway --attributes +lite.bind.topic=chat").await;
        self.unrecorded("sendMessage -t chat --liteTopic session-17 -p hello").await;
        self.step("listLiteTopics -p chat -g gateway").await;
        self.step("topicList").await;
        self.step("topicRoute -t orders").await;
        self.step("topicClusterList -t orders").await;
        self.step("sendMessage -t orders -p hello -k order-7 -c red").await;
        self.step("checkMsgSendRT -t orders -a 20").await;
        self.step("topicStatus -t orders").await;
        let sent = self.unrecorded("queryMsgByKey -t orders -k order-7").await;
        let sent = &sent["messages"][0];
        let id = sent["id"].as_str().expect("an id").to_owned();
        let queue = sent["queue"].clone();
        let offset = sent["offset"].clone();
        self.step("queryMsgByKey -t orders -k order-7").await;
        self.step("printMsg -t orders -m 3").await;
        self.step("consumeMessage -t orders -c 3").await;
        self.unrecorded("sendMessage -t reminders -p later --delayMs 3600000").await;
        let waiting = self.step("timerList -t reminders").await;
        assert!(waiting.is_none_or(|list| list["waiting"] == 1));
        self.step("updateSubGroup -c DefaultCluster -g billing -r 5").await;
        self.unrecorded("updateSubGroup -g audit").await;
        // Now that consumer groups exist, queries show the message's state in each.
        self.unrecorded("resetOffsetByTime -g billing -t orders -s 0 --yes").await;
        self.step(&format!("queryMsgById -t orders -i {id}")).await;
        let by_offset = format!("queryMsgByOffset -t orders -b broker-a -i {queue} -o {offset}");
        self.step(&by_offset).await;
    }

    async fn consumers(&mut self) {
        let producer = Producer::builder(self.config()).topic("orders").build().await;
        let producer = producer.expect("it starts");
        producer.send(Message::new("orders", "from a producer")).await.expect("it is stored");
        let consumer = SimpleConsumer::builder(self.config(), "billing")
            .subscribe("orders", FilterExpression::all())
            .build()
            .await
            .expect("it starts");
        let held = consumer.receive(3, Duration::from_secs(60)).await.expect("messages");
        assert!(!held.is_empty());
        self.step("getConsumerConfig -g billing").await;
        self.wait_for_entries("consumerConnection -g billing", "connections").await;
        self.step("consumerConnection -g billing").await;
        self.wait_for_entries("producerConnection -t orders", "connections").await;
        self.step("producerConnection -t orders").await;
        self.step("consumerProgress -g billing").await;
        self.step("brokerConsumeStats -b broker-a").await;
        let in_flight = self.step("popInflight -g billing").await;
        assert!(in_flight.is_none_or(|list| {
            list["messages"].as_array().is_some_and(|list| list.len() == held.len())
        }));
        let status = self.step("consumerStatus -g billing").await;
        assert!(status.is_none_or(|status| {
            status["consumers"][0]["in_flight"] == held.len()
                && status["consumers"][0]["connected"] == true
        }));
        let moved = self.step("cloneGroupOffset -s billing -d audit -t orders --yes").await;
        assert!(moved.is_none_or(|moved| moved["queues"].as_array().is_some_and(|q| q.len() == 4)));
        self.step("resetOffsetByTime -g audit -t orders -s now --yes").await;
        self.step("skipAccumulatedMessage -g audit -t orders --yes").await;
        let progress = self.unrecorded("consumerProgress -g audit").await;
        assert_eq!(progress["lag"], 0, "{progress}");
        self.step("dlqRedrive -g billing -m 100").await;
        self.step("allocateMQ -t orders -i 10.0.0.1,10.0.0.2").await;
        let all = self.step("statsAll").await;
        if let Some(all) = all {
            let of = |topic: &str| {
                let lines = all["topics"].as_array().expect("lines").iter();
                lines.filter(|line| line["topic"] == topic).cloned().collect::<Vec<_>>()
            };
            let stored = of("orders").iter().map(|line| line["in"]["messages"].as_u64()).max();
            assert_eq!(stored, Some(Some(22)), "{all}");
            let billing = of("orders").into_iter().find(|line| line["group"] == "billing");
            assert_eq!(billing.expect("a line")["out"]["messages"], held.len(), "{all}");
        }
        consumer.close().await;
        producer.close().await;
    }

    /// Connections are reported asynchronously, so the list may lag.
    async fn wait_for_entries(&self, line: &str, list: &str) {
        eventually(line, ELECTION, async || {
            let output = self.unrecorded(line).await;
            let has_entries = output[list].as_array().is_some_and(|list| !list.is_empty());
            if has_entries { Ok(()) } else { Err(output.to_string()) }
        })
        .await;
    }

    async fn transactions(&mut self) {
        let producer = Producer::builder(self.config()).topic("payments").build().await;
        let producer = producer.expect("it starts");
        let open = producer.send_transactional(Message::new("payments", "of one")).await;
        let open = open.expect("it is stored");
        self.step("txList -t payments").await;
        let list = self.unrecorded("txList -t payments").await;
        let id = list["transactions"][0]["transaction_id"].as_str().expect("an id").to_owned();
        self.step(&format!("txResolve -i {id} --commit")).await;
        drop(open);
        producer.close().await;
        let visible = self.unrecorded("topicStatus -t payments").await;
        assert_eq!(visible["queues"][0]["max_offset"], 1, "{visible}");
    }

    async fn files(&mut self) {
        let scratch = self.cluster.scratch.path().display().to_string();
        let specs = "topics:\n  orders-copy: {queues: 4, retention: 30days}\n";
        fs::write(format!("{scratch}/mq.yaml"), specs).expect("a file");
        for line in [
            "apply -f DIR/mq.yaml",
            "exportSpec --prefix orders",
            "exportMessages -t orders -f DIR/orders.jsonl",
            "importMessages -t orders-copy -f DIR/orders.jsonl",
            "resendMessage -g billing -t orders -b broker-a -q 0 -o 0",
            "purgeMessages -t orders-copy -e now --yes",
            "discardDeadLetters -g billing --yes",
        ] {
            self.step(&line.replace("DIR", &scratch)).await;
        }
        self.unrecorded("deleteTopic -t orders-copy --yes").await;
    }

    async fn brokers(&mut self) {
        self.step("clusterList").await;
        let more = self.unrecorded("clusterList -m").await;
        let stored = more["traffic"].as_array().expect("nodes").iter();
        let stored: Vec<u64> = stored.filter_map(|node| node["in_today"].as_u64()).collect();
        assert!(stored.len() == 3 && stored.iter().sum::<u64>() > 20, "{more}");
        let status = self.step("brokerStatus -b broker-a").await;
        if let Some(status) = status {
            let nodes = status["nodes"].as_array().expect("nodes");
            let leader = nodes.iter().find(|node| node["leads"] == true).expect("a leader");
            assert_eq!((nodes.len(), &leader["runtime"]["raftRole"]), (3, &"leader".into()));
        }
        self.step("updateBrokerConfig -b broker-a -k log.retention_time -v 48h").await;
        let config = self.step("getBrokerConfig -b broker-a --changed").await;
        if let Some(config) = config {
            for node in config["nodes"].as_array().expect("nodes") {
                let settings = node["settings"].as_array().expect("settings");
                let of = |key: &str| settings.iter().find(|s| s["key"] == key).expect("it is set");
                let retention = of("log.retention_time");
                assert_eq!(
                    (&retention["value"], &retention["origin"]),
                    (&"2days".into(), &"replicated".into())
                );
                assert_eq!(of("listen")["origin"], "--listen");
                assert_eq!(of("log.disk_high")["origin"], "--set");
            }
        }
        self.step("updateQuota -t orders --messages 1000").await;
        self.step("quotaList").await;
        self.step("updateTopicPerm -t orders -p 6").await;
        self.step("raftStatus -b broker-a").await;
        let (leader, _) = self.cluster.leader().await;
        let other = self.cluster.followers().await[0].id;
        self.step(&format!("transferLeader -b broker-a -i {other}")).await;
        self.step("balanceLeaders").await;
        self.step(&format!("drain -b broker-a -i {}", leader.id)).await;
        self.unrecorded(&format!("drain -b broker-a -i {} --off", leader.id)).await;
        self.step("verifyReplicas").await;
        self.step("snapshotNow -b broker-a").await;
        let to = self.cluster.scratch.path().join("broker-a");
        self.step(&format!("backup -b broker-a --to {}", to.display())).await;
        terminal::progress_shows_only_on_a_terminal(&self.cluster, &self.endpoint).await;
        terminal::watch_repeats_the_command(&self.cluster, &self.endpoint).await;
        let broker = self.cluster.nodes[0].addresses.client.to_string();
        self.step_at(&broker, "changeLogLevel -l info").await;
        self.step("exportMetadata").await;
        self.step("exportConfigs -c DefaultCluster -k flush").await;
        self.step("completion bash").await;
    }

    async fn members(&mut self) {
        let learner = self.cluster.newcomer(4);
        wait_until_pending(&self.cluster, 4).await;
        self.step("addLearner -b broker-a -i 4 --watch").await;
        self.step("promote -b broker-a -i 4 --watch").await;
        let raft = learner.addresses.raft;
        self.step(&format!("updatePeer -b broker-a -i 4 -r {raft}")).await;
        self.step("demote -b broker-a -i 4 --yes").await;
        self.step("removePeer -b broker-a -i 4 --yes").await;
        self.wait_for_exit(4).await;
        self.cluster.newcomer(5);
        wait_until_pending(&self.cluster, 5).await;
        let old = self.cluster.followers().await.iter().map(|node| node.id).find(|id| *id < 4);
        let old = old.expect("a follower");
        self.step(&format!("replacePeer -b broker-a -i {old} --with 5 --yes")).await;
        self.wait_for_exit(old).await;
    }

    async fn wait_for_exit(&mut self, id: u64) {
        let node = self.cluster.nodes.iter().find(|node| node.id == id).expect("a node").clone();
        node.exit(ELECTION).await.expect("it finishes");
        self.cluster.forget(id);
    }

    /// Adds a second broker group to a topic, closes it for writes, reopens it and retires it.
    async fn second_broker(&mut self) {
        let name = self.cluster.add_group(1).await.name.clone();
        eventually("it is known", ELECTION, async || {
            let list = self.unrecorded("clusterList").await.to_string();
            if list.contains(&name) { Ok(()) } else { Err(list) }
        })
        .await;
        self.unrecorded(&format!("updateTopic -t orders -b {name} -w 3")).await;
        self.step(&format!("wipeWritePerm -b {name} --yes")).await;
        assert_eq!(self.queues_at(&name).await, 0);
        self.step(&format!("addWritePerm -b {name}")).await;
        assert_eq!(self.queues_at(&name).await, 3);
        // Closing broker-a would leave its exclusive topics without a writable broker.
        let (code, output) =
            mqadmin::run(&self.cluster, &self.endpoint, "wipeWritePerm -b broker-a --yes", SOON)
                .await;
        assert!(code == 1 && output.contains("payments"), "{code}: {output}");
        self.unrecorded("addWritePerm -b broker-a").await;
        self.unrecorded("updateTopic -t ledger -b broker-a -w 2 -o true --dedupKey keys").await;
        self.step(&format!("extendTopics -b {name} --dryRun")).await;
        self.step(&format!("reassignTopic -t ledger -b {name} --routeRefresh 0 --yes")).await;
        self.step("handoverStatus -t ledger").await;
        self.step("releaseHandover -t ledger -g billing --yes").await;
        self.step("releaseRollout -t ledger -g billing --yes").await;
        self.unrecorded("resetOffsetByTime -g billing -t ledger -s 0 --yes").await;
        self.step("forgetTopic -g billing -t ledger --yes").await;
        self.unrecorded("deleteTopic -t ledger --yes").await;
        self.step(&format!("retireBroker -b {name} --wait 60 --yes")).await;
        self.step("moveTopic status --all").await;
    }

    /// The number of writable queues of `orders` on this broker.
    async fn queues_at(&self, broker: &str) -> u64 {
        let status = self.unrecorded("topicStatus -t orders").await;
        let placements = status["topic"]["placement"].as_array().expect("placements").clone();
        let placement =
            placements.iter().find(|placement| placement["broker"] == broker).expect("it is there");
        placement["queues"].as_u64().expect("a number")
    }

    async fn local_cluster(&mut self) {
        let directory = self.cluster.scratch.path();
        let json = self.mode != Mode::WriteManual;
        let (local, printed) =
            LocalCluster::start(program("mqadmin"), directory, self.cluster.host, json).await;
        local.interrupt().await;
        let name = "localCluster".to_owned();
        if json {
            self.schema.insert(name, shape(&serde_json::from_str(&printed).expect("JSON")));
        } else {
            let printed = printed.replace(&directory.display().to_string(), "data");
            let printed = printed.replace(&program("mqadmin").display().to_string(), "mqadmin");
            self.printed.insert(name.clone(), (name, printed));
        }
    }

    async fn secured(self) -> Self {
        self.cluster.finish().await;
        let secured = Secured::start(Cluster::of(1), &[]).await;
        let credentials = format!("--credentials-file {}", secured.file("admin.yml").display());
        let endpoint = secured.cluster.nameservers[0].address.to_string();
        Self { cluster: secured.cluster, endpoint, credentials, ..self }
    }

    async fn users(&mut self) {
        let scratch = self.cluster.scratch.path().to_owned();
        let accounts =
            "accounts:\n- accessKey: legacy\n  secretKey: 12345678\n  topicPerms: [orders=PUB]\n";
        fs::write(scratch.join("plain_acl.yml"), accounts).expect("a file");
        let export = repository().join("cli/tests/metadata.json");
        fs::copy(export, scratch.join("metadata.json")).expect("a file");
        fs::write(scratch.join("billing.secret"), "a secret key\n").expect("a file");
        for line in [
            "createUser -u billing --passwordFile DIR/billing.secret",
            "updateUser -u billing -s disable",
            "getUser -u billing",
            "listUser",
            "createAcl -s User:billing -r Topic:orders,Group:billing -a Pub,Sub -d Allow",
            "updateAcl -s User:billing -r Topic:orders -a Sub -d Allow -i 10.0.0.0/8",
            "getAcl -s User:billing",
            "listAcl -r Topic",
            "deleteAcl -s User:billing -r Topic:orders",
            "deleteUser -u billing",
            "importAcl DIR/plain_acl.yml",
            "importMetadata DIR/metadata.json",
            "initSecurity --dir DIR/security --hosts mq1.example.com,mq2.example.com",
            "issueCertificate --dir DIR/security --name mq3 --hosts mq3.example.com",
        ] {
            self.step(&line.replace("DIR", &scratch.display().to_string())).await;
        }
        let imported = self.unrecorded(&format!("listAcl {}", self.credentials)).await.to_string();
        assert!(imported.contains("legacy") && !imported.contains("billing"), "{imported}");
    }

    async fn deletions(&mut self) {
        self.step("deleteSubGroup -g audit --yes").await;
        self.step("deleteTopic -t orders --yes").await;
        let list = self.unrecorded("topicList").await;
        let topics = list["topics"].as_array().expect("topics").iter();
        assert!(topics.map(|topic| &topic["name"]).all(|name| name != "orders"), "{list}");
    }
}
