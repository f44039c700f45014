//! A lane takes some messages of its base, and returns what it has not finished.

use std::time::Duration;

use proto::remoting::Frame;
use raftmq_client::{FilterExpression, SimpleConsumer};
use serde_json::{Value, json};
use tests::classic::Connection;
use tests::cluster::DRAIN;
use tests::scratch::Scratch;
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually, mqadmin};

use super::messages::{Record, connect, records, send_with};
use super::{
    GROUP, TOPIC, commit, locks, of_queue, open_served, pull, push_heartbeat, send_back,
    until_served,
};
use crate::calls::client_config;
use crate::delivery::admin;

const LANE: &str = "billing-grey";
const INVISIBLE: Duration = Duration::from_secs(600);
const QUERY_OFFSET: i32 = 14;
const LOCK: i32 = 41;

/// The lane takes the messages whose body begins with `g`.
async fn create_lane(cluster: &Cluster, fallback: &str) {
    admin(cluster, &format!("updateSubGroup -g {GROUP}")).await;
    let flags = format!("--laneOf {GROUP} --laneFilter lane='g' --laneFallback {fallback}");
    admin(cluster, &format!("updateSubGroup -g {LANE} {flags}")).await;
}

async fn refusal(cluster: &Cluster, command: &str) -> String {
    let through = cluster.nameservers[0].address.to_string();
    let (code, output) = mqadmin::run(cluster, &through, command, mqadmin::TIMEOUT).await;
    assert_ne!(code, 0, "{command}: {output}");
    output
}

async fn send_all(producer: &mut Connection, bodies: &str) {
    for body in bodies.split(' ') {
        let properties = format!("lane={};TAGS=t{}", &body[..1], &body[1..]);
        producer.ok(send_with(&properties).with_body(body.to_owned())).await;
    }
}

/// Waits until the lane has this state in the topic on every broker group; null is closed.
async fn until_state(cluster: &Cluster, state: Value) {
    eventually("the lane has the state", DRAIN, async || {
        let progress = admin(cluster, &format!("consumerProgress -g {GROUP}")).await;
        let lanes = progress["lanes"].as_array().cloned().unwrap_or_default();
        let has_state = lanes.iter().all(|lane| lane["topics"][0]["state"] == state);
        has_state.then_some(()).ok_or_else(|| progress.to_string())
    })
    .await;
}

/// A classic member that commits only when it is told to.
struct Member {
    connection: Connection,
    group: &'static str,
    offset: u64,
}

impl Member {
    async fn join(cluster: &Cluster, group: &'static str) -> Self {
        let followers = cluster.followers().await;
        let node = followers.first().unwrap_or(&cluster.nodes[0]);
        let mut connection = open_served(node.addresses.client).await;
        connection.ok(push_heartbeat(group, group, "CLUSTERING")).await;

        let start = connection.ok(of_queue(QUERY_OFFSET).with("consumerGroup", group)).await;
        let mut member =
            Self { connection, group, offset: start.fields["offset"].parse().unwrap() };
        assert!(member.pull().await.is_empty() || group == GROUP);
        member
    }

    async fn call(&mut self, request: Frame) -> Frame {
        self.connection.call(request.with("consumerGroup", self.group)).await
    }

    async fn pull(&mut self) -> Vec<Record> {
        let response = self.call(pull(self.offset)).await;
        let Some(next) = response.fields.get("nextBeginOffset") else { return Vec::new() };
        self.offset = next.parse().unwrap();
        records(response.body)
    }

    /// Pulls until it has `count` messages, and then once more.
    async fn take(&mut self, count: usize) -> Vec<Record> {
        let mut taken = Vec::new();
        eventually("messages arrive", DRAIN, async || {
            taken.extend(self.pull().await);
            (taken.len() >= count).then_some(()).ok_or_else(|| bodies(&taken))
        })
        .await;
        taken.extend(self.pull().await);
        taken
    }

    async fn commit(&mut self) {
        assert_eq!(self.call(commit(self.offset)).await.code, 0);
    }
}

fn bodies(records: &[Record]) -> String {
    let mut bodies =
        Vec::from_iter(records.iter().map(|record| String::from_utf8_lossy(&record.body)));
    bodies.sort();
    bodies.join(" ")
}

async fn receiver(cluster: &Cluster, group: &str, filter: FilterExpression) -> SimpleConsumer {
    let builder = SimpleConsumer::builder(client_config(cluster), group).subscribe(TOPIC, filter);
    builder.await_duration(Duration::ZERO).build().await.expect("a consumer")
}

/// Receives at least `count` messages, and acknowledges all but those of `unfinished`.
async fn receive(consumer: &SimpleConsumer, count: usize, unfinished: &[&str]) -> Vec<String> {
    let mut bodies = Vec::new();
    eventually("messages arrive", DRAIN, async || {
        for message in consumer.receive(32, INVISIBLE).await.map_err(|error| error.to_string())? {
            let body = String::from_utf8_lossy(message.body()).into_owned();
            if !unfinished.contains(&body.as_str()) {
                consumer.ack(&message).await.expect("acknowledged");
            }
            bodies.push(body);
        }
        (bodies.len() >= count).then_some(()).ok_or_else(|| bodies.join(" "))
    })
    .await;
    bodies.sort();
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_members_divide_a_topic_through_a_leader_change_and_a_rollback() {
    let cluster = Cluster::of(3).start().await;
    let mut producer = connect(&cluster, 1).await;
    create_lane(&cluster, "10s").await;
    let mut base = Member::join(&cluster, GROUP).await;
    send_all(&mut producer, "g0").await;

    let mut canary = Member::join(&cluster, LANE).await;
    send_all(&mut producer, "p1 g2 g3").await;
    assert_eq!(bodies(&base.take(2).await), "g0 p1");
    let taken = canary.take(2).await;
    assert_eq!(bodies(&taken), "g2 g3");

    // It fails one, whose retry would wait for two hours.
    canary
        .connection
        .ok(send_back(taken[1].ticket).with("group", LANE).with("delayLevel", 18))
        .await;
    canary.commit().await;

    let (leader, status) = cluster.leader().await;
    leader.restart();
    cluster.leader_after(status.term).await;
    until_served(&mut producer).await;
    send_all(&mut producer, "g4 p5").await;
    assert_eq!(bodies(&canary.take(1).await), "g4");
    send_all(&mut producer, "g6").await;
    assert_eq!(bodies(&base.take(1).await), "p5");

    drop(canary);
    let returned = base.take(3).await;
    assert_eq!(bodies(&returned), "g3 g4 g6");
    assert!(returned.iter().all(|record| record.reconsume_times == 0));

    until_state(&cluster, Value::Null).await;
    send_all(&mut producer, "g7").await;
    assert_eq!(bodies(&base.take(1).await), "g7");
    assert_eq!(admin(&cluster, &format!("consumerProgress -g {LANE}")).await["lag"], 0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_lane_returns_its_deliveries_and_refuses_its_members() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    admin(&cluster, &format!("updateTopic -t {TOPIC} --trace true")).await;
    create_lane(&cluster, "1h").await;
    let base = receiver(&cluster, GROUP, FilterExpression::all()).await;
    let canary = receiver(&cluster, LANE, FilterExpression::tag("t1 || t2 || t4")).await;
    until_state(&cluster, json!("open")).await;

    // The canary has not subscribed to the tag of g3.
    send_all(&mut producer, "p0 g1 g2 g3").await;
    assert_eq!(receive(&base, 2, &[]).await, ["g3", "p0"]);
    assert_eq!(receive(&canary, 2, &["g2"]).await, ["g1", "g2"]);
    producer.ok(send_with("lane=g;TAGS=t4;KEYS=traced;UNIQ_KEY=G4").with_body("g4")).await;
    assert_eq!(receive(&base, 0, &[]).await, [""; 0]);

    admin(&cluster, &format!("deleteSubGroup -g {LANE} --yes")).await;
    assert_eq!(receive(&base, 2, &[]).await, ["g2", "g4"]);
    let refused = canary.receive(32, INVISIBLE).await.expect_err("a deleted lane gets nothing");
    assert!(refused.to_string().contains("it was deleted"), "{refused}");

    eventually("the trace shows the way", DRAIN, async || {
        let trace =
            admin(&cluster, &format!("queryMsgTraceById -t {TOPIC} -i G4")).await.to_string();
        let has_steps = ["left_to_lane", "returned_to_base"]
            .iter()
            .all(|step| trace.to_lowercase().contains(step));
        has_steps.then_some(()).ok_or(trace)
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_outlives_its_lane_brings_no_retry_back() {
    let cluster = Cluster::of(1).start().await;
    let mut producer = connect(&cluster, 1).await;
    create_lane(&cluster, "1h").await;
    let mut base = Member::join(&cluster, GROUP).await;
    let mut canary = Member::join(&cluster, LANE).await;
    send_all(&mut producer, "g0").await;

    let failure = send_back(canary.take(1).await[0].ticket);
    canary.connection.ok(failure.with("group", LANE).with("delayLevel", 18)).await;
    canary.commit().await;
    admin(&cluster, &format!("deleteSubGroup -g {LANE} --yes")).await;
    assert_eq!(bodies(&base.take(1).await), "g0");

    // It has never read its retries, so it goes on committing and pulling their first offset.
    let retries = format!("%RETRY%{LANE}");
    canary.call(commit(0).with("topic", &retries)).await;
    let progress = admin(&cluster, &format!("consumerProgress -g {GROUP}")).await;
    assert!(progress["lanes"][0]["retries"].as_u64().is_none_or(|count| count == 0), "{progress}");

    create_lane(&cluster, "1h").await;
    let pulled = canary.call(pull(0).with("topic", &retries)).await;
    assert_eq!((&pulled.fields["nextBeginOffset"][..], pulled.body.len()), ("1", 0));
    assert_eq!(bodies(&base.take(0).await), "");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_percentage_divides_the_keys_alike_on_two_broker_groups() {
    const KEYS: usize = 60;
    let cluster = Cluster::of(1).groups(2).start().await;
    cluster.topic(TOPIC, 2).await;
    admin(&cluster, &format!("updateSubGroup -g {GROUP}")).await;
    admin(&cluster, &format!("updateSubGroup -g {LANE} --laneOf {GROUP} --lanePercent 5")).await;
    let canary = receiver(&cluster, LANE, FilterExpression::all()).await;
    let base = receiver(&cluster, GROUP, FilterExpression::all()).await;
    until_state(&cluster, json!("open")).await;
    admin(&cluster, &format!("updateSubGroup -g {LANE} --lanePercent 50")).await;

    for group in &cluster.groups {
        let mut producer = open_served(group.nodes[0].addresses.client).await;
        for key in 0..KEYS {
            producer.ok(send_with(&format!("KEYS={key}")).with_body(key.to_string())).await;
        }
    }
    let mut of_lane = Vec::new();
    let mut of_base = Vec::new();
    eventually("all messages arrive", DRAIN, async || {
        of_lane.extend(receive(&canary, 0, &[]).await);
        of_base.extend(receive(&base, 0, &[]).await);
        let count = of_lane.len() + of_base.len();
        (count >= 2 * KEYS).then_some(()).ok_or_else(|| count.to_string())
    })
    .await;

    assert_eq!(of_lane.len() + of_base.len(), 2 * KEYS);
    assert!(of_lane.iter().all(|key| !of_base.contains(key)));
    assert!((KEYS / 2..KEYS * 3 / 2).contains(&of_lane.len()), "{of_lane:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lanes_are_refused_where_they_would_lose_order_or_messages() {
    let cluster = Cluster::of(1).start().await;
    connect(&cluster, 1).await;
    create_lane(&cluster, "1h").await;
    admin(&cluster, "updateSubGroup -g ledger -o true").await;
    let mut reader = Member::join(&cluster, "audit").await;
    reader.commit().await;

    for (flags, reason) in [
        ("-g new --laneOf biling --lanePercent 5", "biling does not exist"),
        ("-g new --laneOf ledger --lanePercent 5", "consumes in order"),
        ("-g new --laneOf billing-grey --lanePercent 5", "lanes of its own"),
        ("-g new --laneOf billing", "either a filter or a percentage"),
        ("-g new --lanePercent 5", "give --laneOf"),
        ("-g audit --laneOf billing --lanePercent 5", "has consumed"),
        ("-g billing-grey --laneOf audit", "keeps its base"),
        ("-g billing-grey -o true", "can be ordered"),
        ("-g billing -o true", "can be ordered"),
    ] {
        let output = refusal(&cluster, &format!("updateSubGroup {flags}")).await;
        assert!(output.contains(reason), "{flags}: {output}");
    }

    // A base whose members turn out to be orderly closes its lane.
    let mut canary = Member::join(&cluster, LANE).await;
    until_state(&cluster, json!("open")).await;
    reader.connection.ok(locks(LOCK, "orderly")).await;
    until_state(&cluster, json!("refused")).await;
    assert!(canary.call(pull(0)).await.remark.contains("billing consumes orders in order"));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spec_file_creates_a_lane_with_its_base_and_cannot_drop_it_silently() {
    let cluster = Cluster::of(1).start().await;
    let directory = Scratch::new();
    let file = directory.path().join("groups.yml");
    let apply = format!("apply -f {}", file.display());

    let lane = "{lane_of: production, lane_filter: \"lane = 'grey'\", lane_fallback: 30s}";
    std::fs::write(&file, format!("consumer_groups:\n  canary: {lane}\n  production: {{}}\n"))
        .unwrap();
    admin(&cluster, &apply).await;
    assert_eq!(admin(&cluster, &apply).await["changes"], json!([]));
    let expected = json!({"base": "production", "filter": "lane = 'grey'", "percent": null, "fallback_ms": 30_000});
    assert_eq!(admin(&cluster, "getConsumerConfig -g canary").await["lane"], expected);

    std::fs::write(&file, "consumer_groups:\n  canary: {}\n").unwrap();
    assert!(refusal(&cluster, &apply).await.contains("keeps its base"));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lane_needs_the_right_to_update_its_base() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateSubGroup -g {GROUP}")).await;
    let through = secured.cluster.nameservers[0].address.to_string();
    let directory = Scratch::new();

    for (user, policy, is_allowed) in
        [("thief", "Group:billing-*", false), ("owner", "Group:billing*", true)]
    {
        secured.user(user, &[policy]).await;
        let file = directory.path().join(user);
        std::fs::write(&file, format!("accessKey: {user}\nsecretKey: {}\n", secret_key(user)))
            .unwrap();

        let flags =
            format!("--laneOf {GROUP} --lanePercent 100 --credentials-file {}", file.display());
        let command = format!("updateSubGroup -g {LANE} {flags}");
        let (code, output) =
            mqadmin::run(&secured.cluster, &through, &command, mqadmin::TIMEOUT).await;
        assert_eq!(code == 0, is_allowed, "{output}");
        assert!(is_allowed || output.contains("Update on Group:billing"), "{output}");
    }
    secured.cluster.finish().await;
}
