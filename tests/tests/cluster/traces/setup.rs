//! Turns tracing on: in a file, on more broker groups, and as a user with few rights.

use std::fs;

use proto::admin::{
    AlterSpecRequest, QueryTracesRequest, TopicHost, TopicSpec, admin_client::AdminClient,
};
use raftmq_client::Message;
use tests::cluster::CATCH_UP;
use tests::mqadmin::{self, TIMEOUT};
use tests::rpc::Rpc;
use tests::security::Secured;
use tests::{Cluster, eventually};

use super::{TOPIC, Timeline, producer, traced_topic};
use crate::delivery::admin;

async fn run(cluster: &Cluster, line: &str) -> (i32, String) {
    mqadmin::run(cluster, &cluster.nameservers[0].address.to_string(), line, TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_turns_tracing_on_and_does_not_prune_the_trace_topic() {
    let cluster = Cluster::of(1).groups(2).start().await;
    let path = cluster.scratch.path().join("spec.yaml");
    let topics = (0..6).map(|number| format!("  other-{number}: {{trace: true}}\n"));
    let file = format!("topics:\n  orders: {{trace: true}}\n{}", String::from_iter(topics));
    fs::write(&path, file).expect("a file");
    let apply = format!("apply -f {} --prune R --yes", path.display());

    admin(&cluster, &apply).await;
    let (code, output) = run(&cluster, &format!("{apply} --dryRun")).await;
    assert_eq!(code, 0, "{output}");
    assert!(run(&cluster, "exportSpec").await.1.contains("trace: true"));

    let producer = producer(&cluster).await;
    for _ in 0..16 {
        let sent = producer.send(Message::new(TOPIC, "x")).await.expect("it is stored");
        let timeline = Timeline::of(&cluster, &format!("-i {}", sent.message_id())).await;
        assert_eq!(timeline.steps(""), ["SENT"], "{timeline:?}");
    }

    for topic in ["RMQ_TRACE_TOPIC", "%RETRY%billing"] {
        let (code, output) = run(&cluster, &format!("updateTopic -t {topic} --trace true")).await;
        assert!(code == 1 && output.contains("cannot be set"), "{output}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tracing_follows_a_topic_to_another_broker_group_and_lets_the_first_retire() {
    let cluster = Cluster::of(1).groups(2).start().await;
    traced_topic(&cluster, "-b broker-a").await;
    admin(&cluster, "sendMessage -t orders -p x -k first").await;
    admin(&cluster, "consumeMessage -t orders -g billing -c 1").await;

    admin(&cluster, "updateTopic -t orders -b broker-b -w 1 -r 1").await;
    admin(&cluster, "updateTopic -t orders -b broker-a -w 0").await;
    admin(&cluster, "sendMessage -t orders -p x -k second").await;
    let timeline = Timeline::of(&cluster, "-k second").await;
    assert_eq!(timeline.all("SENT")[0]["broker"], "broker-b");

    let (_, output) = run(&cluster, "retireBroker -b broker-a --deleteHistory --yes --json").await;
    assert!(!output.contains(r#""topic": "RMQ_TRACE_TOPIC""#), "{output}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rights_on_a_topic_are_enough_and_required() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin("updateTopic -t orders -w 1 -r 1").await;
    let endpoint = secured.cluster.nameservers[0].address;
    let client = |user| AdminClient::new(Rpc::new(endpoint).signing(Some(user)).signed_channel());
    let mut owner = client(secured.user("owner", &["Topic:orders"]).await);
    let mut stranger = client(secured.user("stranger", &["Topic:other"]).await);

    let mut host = TopicHost::default();
    host.options.get_or_insert_default().trace = Some(true);
    let mut change = TopicSpec { topic: TOPIC.to_owned(), ..Default::default() };
    change.hosts.push(host);
    let alter = AlterSpecRequest { topic: Some(change), ..Default::default() };
    let altered = eventually("the user is known", CATCH_UP, async || {
        owner.alter_spec(alter.clone()).await.map_err(|status| status.to_string())
    });
    assert_eq!(altered.await.into_inner().error, None);

    secured.admin("sendMessage -t orders -p x -k mine").await;
    let query = QueryTracesRequest {
        topic: TOPIC.to_owned(),
        key: "mine".to_owned(),
        ..Default::default()
    };
    let own = owner.query_traces(query.clone()).await.expect("a response").into_inner();
    assert_eq!((own.events.len(), own.may_have_gaps), (1, false), "{own:?}");

    let refused = stranger.query_traces(query).await.expect_err("it has no right");
    assert!(refused.message().contains("needs Get on Topic:orders"), "{refused}");
    secured.cluster.finish().await;
}
