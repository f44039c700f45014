//! Lite topics and priorities, through the SDK and mqadmin.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt;
use raftmq_client::{
    Code, ConsumeResult, LiteOffset, LiteSubscriptions, Message, MessageView, Producer,
    PushConsumer, SimpleConsumer,
};
use serde_json::json;
use tests::{Cluster, eventually};

use crate::calls::{client_config, text};
use crate::delivery::admin;

const TIMEOUT: Duration = Duration::from_secs(60);
const INVISIBLE: Duration = Duration::from_secs(120);

/// The LITE topic `chat` and the consumer group `gateway`, with further attributes.
pub(crate) async fn chat(cluster: &Cluster, of_topic: &str, of_group: &str) -> Producer {
    admin(cluster, &format!("updateTopic -t chat -a +message.type=LITE{of_topic}")).await;
    admin(
        cluster,
        &format!("updateSubGroup -g gateway --attributes +lite.bind.topic=chat{of_group}"),
    )
    .await;
    Producer::builder(client_config(cluster)).topic("chat").build().await.expect("a producer")
}

pub(crate) async fn lite_consumer(cluster: &Cluster) -> (SimpleConsumer, LiteSubscriptions) {
    let builder = SimpleConsumer::builder(client_config(cluster), "gateway").bind_topic("chat");
    let consumer = builder.await_duration(Duration::ZERO).build().await.expect("a lite consumer");
    let lite = consumer.lite().expect("it is bound").clone();
    (consumer, lite)
}

pub(crate) async fn send(producer: &Producer, lite_topic: &str, bodies: &[&str]) {
    for body in bodies {
        let message = Message::new("chat", (*body).to_owned()).lite_topic(lite_topic);
        producer.send(message).await.expect("stored");
    }
}

/// Receives and acknowledges at least `count` messages.
pub(crate) async fn consume(consumer: &SimpleConsumer, count: usize) -> Vec<String> {
    let mut bodies = Vec::new();
    let receiving = async {
        while bodies.len() < count {
            for message in consumer.receive(32, INVISIBLE).await.unwrap_or_default() {
                consumer.ack(&message).await.expect("acknowledged");
                bodies.push(text(&message));
            }
        }
    };
    let finished = tokio::time::timeout(TIMEOUT, receiving).await;
    assert!(finished.is_ok(), "only {bodies:?} of {count}");
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_and_progress_survive_the_leader() {
    let cluster = Cluster::of(3).nameservers(1).start().await;
    let producer = chat(&cluster, "", "").await;
    let (consumer, lite) = lite_consumer(&cluster).await;
    lite.subscribe("a", LiteOffset::Committed).await.expect("subscribed before the first send");
    send(&producer, "b", &["b0", "b1", "b2"]).await;
    send(&producer, "a", &["a0", "a1"]).await;
    assert_eq!(consume(&consumer, 2).await, ["a0", "a1"]);

    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    leader.start();
    let listed = admin(&cluster, "listLiteTopics -p chat -g gateway").await;
    let facts = |nth: usize| {
        let info = &listed["lite_topics"][nth];
        json!([info["name"], info["lag"], info["subscribers"].as_array().map(Vec::len)])
    };
    assert_eq!([facts(0), facts(1)], [json!(["a", 0, 1]), json!(["b", 3, 0])]);
    send(&producer, "a", &["a2"]).await;
    assert_eq!(admin(&cluster, "consumerProgress -g gateway").await["lag"], 1);
    assert_eq!(consume(&consumer, 1).await, ["a2"]);

    lite.subscribe("b", LiteOffset::Back(1)).await.expect("subscribed");
    assert_eq!(consume(&consumer, 1).await, ["b2"]);
    lite.unsubscribe("b").await.expect("unsubscribed");
    send(&producer, "b", &["b3"]).await;
    send(&producer, "a", &["a3"]).await;
    assert_eq!(consume(&consumer, 1).await, ["a3"]);
    lite.subscribe("b", LiteOffset::At(1)).await.expect("subscribed");
    assert_eq!(consume(&consumer, 3).await, ["b1", "b2", "b3"]);
    cluster.replicas_agree().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn push_consumers_share_lite_topics_in_order_over_two_broker_groups() {
    const TOPICS: usize = 12;
    const MESSAGES: usize = 20;
    let cluster = Cluster::of(1).groups(2).nameservers(1).start().await;
    let producer = chat(&cluster, "", "").await;
    let (seen, mut received) = tokio::sync::mpsc::unbounded_channel();
    let mut consumers = Vec::new();
    for _ in 0..2 {
        let seen = seen.clone();
        let listener = move |message: MessageView| {
            seen.send(message).expect("the test listens");
            async { ConsumeResult::Success }
        };
        let builder = PushConsumer::builder(client_config(&cluster), "gateway").bind_topic("chat");
        let consumer = builder.listen(listener).await.expect("a lite consumer");
        for topic in 0..TOPICS {
            let lite = consumer.lite().expect("it is bound");
            lite.subscribe(&topic.to_string(), LiteOffset::Committed).await.expect("subscribed");
        }
        consumers.push(consumer);
    }
    let bodies: Vec<_> = (0..MESSAGES).map(|nth| nth.to_string()).collect();
    let texts: Vec<_> = bodies.iter().map(String::as_str).collect();
    let names: Vec<_> = (0..TOPICS).map(|topic| topic.to_string()).collect();
    futures::future::join_all(names.iter().map(|name| send(&producer, name, &texts))).await;
    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for _ in 0..TOPICS * MESSAGES {
        let message =
            tokio::time::timeout(TIMEOUT, received.recv()).await.expect("in time").expect("open");
        by_topic.entry(message.lite_topic().map(str::to_owned)).or_default().push(text(&message));
    }
    assert_eq!(by_topic.into_values().collect::<Vec<_>>(), vec![bodies; TOPICS]);

    let listed = admin(&cluster, "listLiteTopics -p chat").await;
    let topics = listed["lite_topics"].as_array().expect("a list");
    assert_eq!(topics.len(), TOPICS, "each is in one broker group");
    assert!(topics.iter().any(|info| info["broker"] != topics[0]["broker"]));
    let page = admin(&cluster, "listLiteTopics -p chat -l 1 --after 1 -m 1").await;
    assert_eq!(
        json!([page["lite_topics"][0]["name"], page["truncated"], page["total"]]),
        json!(["10", true, 12])
    );
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_subscription_moves_to_the_newest_subscriber_and_ends_with_it() {
    let cluster = Cluster::of(1).nameservers(1).start().await;
    let producer = chat(&cluster, "", ",+lite.sub.model=Exclusive").await;
    let (first, of_first) = lite_consumer(&cluster).await;
    let (second, of_second) = lite_consumer(&cluster).await;
    for name in ["a", "b"] {
        of_first.subscribe(name, LiteOffset::Committed).await.expect("subscribed");
    }
    of_second.subscribe("a", LiteOffset::Committed).await.expect("subscribed");
    send(&producer, "a", &["a0"]).await;
    send(&producer, "b", &["b0"]).await;
    assert_eq!(consume(&first, 1).await, ["b0"]);
    assert_eq!(consume(&second, 1).await, ["a0"]);
    eventually("the first consumer is notified", TIMEOUT, async || {
        let topics = of_first.topics();
        if topics == ["b"] { Ok(()) } else { Err(format!("{topics:?}")) }
    })
    .await;
    second.close().await;
    eventually("the subscription ends with its client", TIMEOUT, async || {
        let listed = admin(&cluster, "listLiteTopics -p chat -l a -g gateway").await;
        if listed["lite_topics"][0]["subscribers"] == json!([]) {
            Ok(())
        } else {
            Err(listed.to_string())
        }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_a_wildcard_group_share_all_lite_topics_in_order_over_two_broker_groups() {
    const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
    const BODIES: [&str; 4] = ["0", "1", "2", "3"];
    let cluster = Cluster::of(1).groups(2).nameservers(1).start().await;
    let producer = chat(&cluster, "", ",+lite.sub.wildcard=true").await;
    send(&producer, NAMES[0], &BODIES).await;
    assert_eq!(admin(&cluster, "consumerProgress -g gateway").await["lag"], BODIES.len());

    let (seen, mut received) = tokio::sync::mpsc::unbounded_channel();
    let mut consumers = Vec::new();
    for _ in 0..2 {
        let seen = seen.clone();
        let listener = move |message: MessageView| {
            seen.send(message).expect("the test listens");
            async { ConsumeResult::Success }
        };
        let builder = PushConsumer::builder(client_config(&cluster), "gateway").bind_topic("chat");
        consumers.push(builder.listen(listener).await.expect("a lite consumer"));
    }
    // These lite topics are created while the members wait.
    futures::future::join_all(NAMES[1..].iter().map(|name| send(&producer, name, &BODIES))).await;

    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for _ in 0..NAMES.len() * BODIES.len() {
        let message =
            tokio::time::timeout(TIMEOUT, received.recv()).await.expect("in time").expect("open");
        by_topic.entry(message.lite_topic().map(str::to_owned)).or_default().push(text(&message));
    }
    assert_eq!(by_topic.into_values().collect::<Vec<_>>(), [BODIES; NAMES.len()]);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wildcard_is_turned_on_and_off_and_survives_the_leader() {
    let cluster = Cluster::of(3).nameservers(1).start().await;
    let producer = chat(&cluster, "", "").await;
    let (consumer, lite) = lite_consumer(&cluster).await;
    let error = lite.subscribe("*", LiteOffset::Committed).await.expect_err("it has no wildcard");
    assert!(error.to_string().contains("lite.sub.wildcard"), "{error}");
    send(&producer, "a", &["a0"]).await;

    admin(&cluster, "updateSubGroup -g gateway --attributes +lite.sub.wildcard=*").await;
    lite.subscribe("*", LiteOffset::Committed).await.expect("it reads all");
    assert_eq!(consume(&consumer, 1).await, ["a0"]);
    for (name, start) in [("a", LiteOffset::Committed), ("*", LiteOffset::End)] {
        let error = lite.subscribe(name, start).await.expect_err("it cannot choose");
        assert!(error.to_string().contains("lite.sub.wildcard"), "{error}");
    }

    // A change of another attribute keeps the wildcard.
    admin(&cluster, "updateSubGroup -g gateway --attributes +lite.sub.client.quota=5").await;
    send(&producer, "b", &["b0", "b1"]).await;
    let (leader, status) = cluster.leader().await;
    leader.kill();
    cluster.leader_after(status.term).await;
    leader.start();
    assert_eq!(consume(&consumer, 2).await, ["b0", "b1"]);
    let queue = admin(&cluster, "listLiteTopics -p chat -l a").await["lite_topics"][0].take();
    let reset = format!("resetOffsetByTime -g gateway -t chat -q {} -s 0 --yes", queue["queue"]);
    admin(&cluster, &reset).await;
    assert_eq!(consume(&consumer, 1).await, ["a0"]);

    admin(&cluster, "updateSubGroup -g gateway --attributes -lite.sub.wildcard").await;
    lite.subscribe("b", LiteOffset::Committed).await.expect("subscribed");
    send(&producer, "a", &["a1"]).await;
    send(&producer, "b", &["b2"]).await;
    assert_eq!(consume(&consumer, 1).await, ["b2"]);
    cluster.replicas_agree().await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wildcard_group_finds_more_lite_topics_than_one_plan_lists() {
    const TOPICS: usize = 4200;
    const CONCURRENT_SENDS: usize = 64;
    let cluster = Cluster::of(1).nameservers(1).start().await;
    let producer = &chat(&cluster, "", ",+lite.sub.wildcard=true").await;
    let names: BTreeSet<_> = (0..TOPICS).map(|topic| topic.to_string()).collect();
    let sends = futures::stream::iter(&names);
    sends
        .for_each_concurrent(CONCURRENT_SENDS, |name| async move {
            send(producer, name, &[name.as_str()]).await;
        })
        .await;

    let (consumer, _) = lite_consumer(&cluster).await;
    let mut bodies = BTreeSet::new();
    let receiving = async {
        while bodies.len() < TOPICS {
            bodies
                .extend(consumer.receive(32, INVISIBLE).await.unwrap_or_default().iter().map(text));
        }
    };
    tokio::time::timeout(TIMEOUT, receiving).await.expect("every lite topic is delivered");
    assert_eq!(bodies, names);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_are_enforced_and_an_idle_lite_topic_expires() {
    let cluster = Cluster::of(1).set("log.retention_grace", "0s").nameservers(1).start().await;
    let producer = chat(&cluster, ",+lite.topic.quota=1", ",+lite.sub.client.quota=1").await;
    let (consumer, lite) = lite_consumer(&cluster).await;
    lite.subscribe("a", LiteOffset::Committed).await.expect("subscribed");
    let error = lite.subscribe("b", LiteOffset::Committed).await.expect_err("over the quota");
    assert_eq!(error.code(), Some(Code::LiteSubscriptionQuotaExceeded), "{error}");
    send(&producer, "a", &["expires"]).await;
    let error = producer
        .send(Message::new("chat", "b0").lite_topic("b"))
        .await
        .expect_err("over the quota");
    assert_eq!(error.code(), Some(Code::LiteTopicQuotaExceeded), "{error}");

    assert_eq!(consume(&consumer, 1).await, ["expires"]);
    admin(&cluster, "updateTopic -t chat -a +lite.topic.expiration=1s").await;
    eventually("the lite topic expires", TIMEOUT, async || {
        let listed = admin(&cluster, "listLiteTopics -p chat").await;
        if listed["total"] == 0 { Ok(()) } else { Err(listed.to_string()) }
    })
    .await;
    admin(&cluster, "updateTopic -t chat -a -lite.topic.expiration").await;
    assert_eq!(
        admin(&cluster, "topicStatus -t chat").await["attributes"],
        json!({ "lite.topic.quota": "1" })
    );
    send(&producer, "a", &["again"]).await;
    assert_eq!(consume(&consumer, 1).await, ["again"], "the subscription outlives the lite topic");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_groups_and_topics_of_different_kinds_are_refused() {
    let cluster = Cluster::of(1).nameservers(1).start().await;
    chat(&cluster, "", "").await;
    cluster.topic("orders", 1).await;
    let builder = |group: &str| SimpleConsumer::builder(client_config(&cluster), group);
    for (group, topic, expected) in
        [("gateway", "orders", "message.type=LITE"), ("other", "chat", "lite.bind.topic")]
    {
        let error = builder(group).bind_topic(topic).build().await.expect_err("refused");
        assert!(error.to_string().contains(expected), "{error}");
    }
    for (group, topic, expected) in
        [("gateway", "orders", "lite.bind.topic=chat"), ("other", "chat", "message.type=LITE")]
    {
        let consumer = builder(group).subscribe(topic, "*").build().await.expect("a consumer");
        let error = consumer.receive(1, INVISIBLE).await.expect_err("refused");
        assert!(error.to_string().contains(expected), "{error}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_highest_priority_is_delivered_first_and_a_retry_keeps_its_own() {
    let cluster = Cluster::of(1).nameservers(1).start().await;
    admin(&cluster, "updateTopic -t jobs -w 4 -a +message.type=PRIORITY").await;
    let producer =
        Producer::builder(client_config(&cluster)).topic("jobs").build().await.expect("a producer");
    let builder =
        SimpleConsumer::builder(client_config(&cluster), "workers").subscribe("jobs", "*");
    let consumer = builder.build().await.expect("a consumer");
    producer.send(Message::new("jobs", "retry").priority(1)).await.expect("stored");
    let mut failed = consumer.receive(1, INVISIBLE).await.expect("received").remove(0);
    assert_eq!(failed.priority(), Some(1));
    consumer.change_invisible_duration(&mut failed, Duration::ZERO).await.expect("released");
    for priority in [0, 2, 9, 1, 0] {
        let message = Message::new("jobs", priority.to_string()).priority(priority);
        producer.send(message).await.expect("stored");
    }
    let progress = admin(&cluster, "consumerProgress -g workers").await;
    assert_eq!(progress["lag_by_priority"], json!({ "jobs": { "0": 2, "1": 2, "2": 1, "3": 1 } }));
    let first = consumer.receive(1, INVISIBLE).await.expect("received");
    assert_eq!(text(&first[0]), "9");
    assert_eq!(consume(&consumer, 5).await, ["2", "retry", "1", "0", "0"]);
    cluster.finish().await;
}
