//! Permissions of message lookups, and of the trace topic.

use proto::admin::{QueryMessagesRequest, QueueChoice, query_messages_request::By};
use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::rpc::Rpc;
use tests::security::{Secured, credentials, secret_key};
use tests::{Cluster, eventually};

use super::{GROUP, TOPIC, of_queue, send, send_back, ticket, until_served};

const NO_PERMISSION: i32 = 16;

async fn connect(secured: &Secured, user: &str) -> Connection {
    Connection::open(secured.cluster.nameservers[0].address).await.signing(user, &secret_key(user))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_id_fails_like_an_unknown_one_and_sub_allows_queries_by_key() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -c DefaultCluster -t {TOPIC} -w 1")).await;
    secured.user("stranger", &["Group:billing"]).await;
    secured.user("reader", &[]).await;
    secured.admin("createAcl -s User:reader -r Topic:orders -a Sub -d Allow").await;
    secured.user("owner", &["Topic:orders"]).await;
    let mut owner = connect(&secured, "owner").await;
    until_served(&mut owner).await;
    let sent = owner.ok(send(TOPIC, "x").with("i", "UNIQ_KEY\u{1}ID\u{2}KEYS\u{1}k")).await;
    let half = "UNIQ_KEY\u{1}ID\u{2}TRAN_MSG\u{1}true\u{2}PGROUP\u{1}p";
    let half = ticket(&owner.ok(send(TOPIC, "x").with("i", half)).await);

    let mut stranger = connect(&secured, "stranger").await;
    let host = &sent.fields["msgId"][..16];
    let requests = |entry: u64, half: u64| {
        let directly = Frame::new(309).with("consumerGroup", GROUP).with("clientId", "c");
        let end = Frame::new(37).with("msgId", "ID").with("commitOrRollback", 8);
        [
            Frame::new(33).with("offset", entry),
            directly.with("msgId", format!("{host}{entry:016X}")),
            send_back(entry),
            end.with("commitLogOffset", half),
        ]
    };
    let unknown = requests(ticket(&sent) + 1, half + 1);
    for (foreign, unknown) in requests(ticket(&sent), half).into_iter().zip(unknown) {
        let foreign = stranger.call(foreign).await;
        let unknown = stranger.call(unknown).await;
        assert_eq!((foreign.code, &foreign.remark), (unknown.code, &unknown.remark));
        assert!(foreign.code == NO_PERMISSION && !foreign.remark.contains(TOPIC), "{foreign:?}");
    }
    let audited = secured.cluster.nameservers[0].process().log();
    assert!(audited.contains("user stranger needs Get on Topic:orders"), "{audited}");

    let by_key = of_queue(12).with("key", "k").with("maxNum", 1);
    let by_key = by_key.with("beginTimestamp", 0).with("endTimestamp", i64::MAX);
    assert_eq!(stranger.call(by_key.clone()).await.code, NO_PERMISSION);
    assert!(!connect(&secured, "reader").await.ok(by_key).await.body.is_empty());
    for (user, by, found) in [
        ("reader", By::Key("k".into()), Some(1)),
        ("reader", By::Any(QueueChoice::default()), None),
        ("stranger", By::Key("k".into()), None),
    ] {
        let rpc = Rpc::new(secured.cluster.nameservers[0].address).signing(Some(credentials(user)));
        let request =
            QueryMessagesRequest { topic: TOPIC.into(), by: Some(by), ..Default::default() };
        let response = rpc.signed_admin().query_messages(request).await;
        assert_eq!(response.ok().map(|it| it.into_inner().messages.len()), found, "{user}");
    }
    secured.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_on_the_trace_topic_hold_under_rocketmqs_name() {
    const TRACES: &str = "RMQ_SYS_TRACE_TOPIC";
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin("updateTopic -c DefaultCluster -t RMQ_TRACE_TOPIC -w 1").await;
    let account = |name: &str, default: &str, traces: &str| {
        let key = secret_key(name);
        format!(
            "- {{accessKey: {name}, secretKey: {key}, defaultTopicPerm: {default}, topicPerms: [{TRACES}={traces}]}}\n"
        )
    };
    let accounts = account("denied", "SUB", "DENY") + &account("writer", "DENY", "PUB");
    let file = secured.file("plain_acl.yml");
    std::fs::write(&file, format!("accounts:\n{accounts}")).expect("a file");
    let report = secured.admin(&format!("importAcl {}", file.display())).await;
    secured.user("prefix", &["Topic:*"]).await;
    secured.admin("createAcl -s User:prefix -r Topic:RMQ_SYS_* -a Sub,Get -d Deny").await;
    secured.user("reader", &[]).await;
    secured.admin(&format!("createAcl -s User:reader -r Topic:{TRACES} -a Sub -d Allow")).await;

    let read = || of_queue(30).with("topic", TRACES);
    let mut reader = connect(&secured, "reader").await;
    eventually("the last change has arrived", ELECTION, async || {
        let response = reader.call(read()).await;
        if response.code == 0 { Ok(()) } else { Err(response.remark) }
    })
    .await;
    connect(&secured, "writer").await.ok(send(TRACES, "x")).await;
    for user in ["denied", "writer", "prefix"] {
        assert_eq!(connect(&secured, user).await.call(read()).await.code, NO_PERMISSION, "{user}");
    }
    assert!(report.contains("the implicit right of denied to write traces"), "{report}");
    secured.cluster.finish().await;
}
