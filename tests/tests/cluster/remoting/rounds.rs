//! Rounds of sends: all kinds of sends share one, at every access point, and each has its own result.

use std::net::SocketAddr;

use futures::future::join_all;
use gateway_core::transport::{Settings, Transport};
use prost::Message as _;
use proto::classic;
use proto::hop_rpc::classic_calls_client::ClassicCallsClient;
use proto::hop_rpc::{Round, RoundSend, SendBatch};
use proto::remoting::{Frame, send::Envelope};
use proto::users::{Grant, Permission};
use proto::{Timestamp, acl::Actions};
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::security::{Secured, secret_key};
use tests::{Cluster, eventually, mqadmin};
use tonic::transport::Endpoint;

use super::quotas::labelled;
use super::sends::{offset, pipeline, stored};
use super::{TOPIC, open_served, send, until_served};

const SYSTEM_BUSY: i32 = 2;
const NO_PERMISSION: i32 = 16;
const TOPIC_NOT_EXIST: i32 = 17;

fn with_properties(properties: &str) -> Frame {
    send(TOPIC, "x").with("i", format!("UNIQ_KEY\u{1}ID\u{2}{properties}"))
}

/// A leader, a follower and a NameServer.
async fn access_points(cluster: &Cluster) -> [SocketAddr; 3] {
    let leader = cluster.leader().await.0.addresses.client;
    [leader, cluster.followers().await[0].addresses.client, cluster.nameservers[0].address]
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_of_all_kinds_keep_their_order_and_fail_one_by_one() {
    const REPEATS: usize = 30;
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let kinds = [
        with_properties(""),
        with_properties("__SHARDINGKEY\u{1}account-1"),
        with_properties("KEYS\u{1}a b"),
        with_properties("DELAY\u{1}18"),
        with_properties("TRAN_MSG\u{1}true\u{2}PGROUP\u{1}shop"),
        with_properties("INNER_NUM\u{1}2"),
        send("absent", "x"),
    ];
    let mut next_offset = 0;
    for address in access_points(&cluster).await {
        let mut producer = open_served(address).await;
        // The first sends open the stream to the leader.
        for _ in 0..2 {
            let requests = kinds.iter().cycle().take(REPEATS * kinds.len()).cloned().collect();
            for responses in pipeline(&mut producer, requests).await.chunks(kinds.len()) {
                let [queued @ .., delayed, half, unsupported, absent] = responses else { panic!() };
                for response in queued {
                    assert_eq!(offset(response), Some(next_offset), "{response:?}");
                    next_offset += 1;
                }
                assert_eq!([delayed.code, half.code, absent.code], [0, 0, TOPIC_NOT_EXIST]);
                assert!(unsupported.remark.contains("INNER_NUM"), "{unsupported:?}");
            }
        }
        assert_eq!(stored(&mut producer, 0).await, next_offset);
    }
    cluster.finish().await;
}

/// A batch that is repeated alone counts once, however many sends it has.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_forwards_its_sends_in_rounds_and_counts_each() {
    const SENDS: u32 = 200;
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    let follower = cluster.followers().await.remove(0);
    let mut producer = open_served(follower.addresses.client).await;
    let forwarded = async || follower.metric("raftmq_forwarded_calls_total").await.unwrap();
    eventually("every send is forwarded in a round", ELECTION, async || {
        let before = forwarded().await;
        let responses = pipeline(&mut producer, vec![send(TOPIC, "x"); SENDS as usize]).await;
        assert!(responses.iter().all(|response| response.code == 0));
        let counted = forwarded().await - before;
        if counted == f64::from(SENDS) { Ok(()) } else { Err(counted.to_string()) }
    })
    .await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_refuses_only_its_own_sends_of_a_round() {
    const SENDS: usize = 400;
    const FREE: &str = "free";
    let cluster = Cluster::of(3).start().await;
    cluster.topic(TOPIC, 1).await;
    cluster.topic(FREE, 1).await;
    let name_server = cluster.nameservers[0].address.to_string();
    mqadmin::json(&cluster, &name_server, &format!("updateQuota -t {TOPIC} --messages 5")).await;

    let producers = access_points(&cluster).await.map(async |address| {
        let requests = (0..SENDS).map(|nth| send([TOPIC, FREE][nth % 2], "x")).collect();
        pipeline(&mut open_served(address).await, requests).await
    });
    let mut admitted = 0;
    for pair in join_all(producers).await.concat().chunks(2) {
        assert_eq!(pair[1].code, 0, "{pair:?}");
        match pair[0].code {
            0 => admitted += 1,
            code => assert!(code == SYSTEM_BUSY && pair[0].remark.contains("quota"), "{pair:?}"),
        }
    }
    assert!((1..SENDS as u64).contains(&admitted), "{admitted}");
    let mut observer = Connection::open(cluster.nameservers[0].address).await;
    assert_eq!(stored(&mut observer, 0).await, admitted);

    let leader = cluster.leader().await.0;
    assert!(labelled(&leader, "raftmq_calls_total", r#"rpc="send",code="42900""#).await > 0.0);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_send_succeeds_although_its_user_was_disabled_before_the_response() {
    let secured = Secured::start(Cluster::of(1).set("fault.hold", "after Append 5s"), &[]).await;
    let node = &secured.cluster.nodes[0];
    secured.admin(&format!("updateTopic -t {TOPIC} -w 1")).await;
    secured.user("shop", &["Topic:orders", "Group:billing"]).await;
    let producer = Connection::open(node.addresses.client).await;
    let mut producer = producer.signing("shop", &secret_key("shop"));
    until_served(&mut producer).await;

    producer.send(send(TOPIC, "x")).await;
    node.says(0, "held by fault.hold").await;
    secured.admin("updateUser -u shop -s disable").await;
    let response = producer.next().await.expect("a response");
    assert_eq!(offset(&response), Some(0), "{response:?}");
    assert_eq!(producer.call(send(TOPIC, "x")).await.code, NO_PERMISSION);
    secured.cluster.finish().await;
}

fn batch(grant: Option<u32>) -> SendBatch {
    let envelope = Envelope {
        topic: TOPIC.parse().unwrap(),
        sys_flag: 0,
        reconsume_times: 0,
        born: Timestamp(1),
        born_host: ([127, 0, 0, 1], 1).into(),
        now: Timestamp(1),
        nonce: 1,
    };
    let message = envelope.message(0, "", "x".into()).unwrap().encode_to_vec();
    let send = RoundSend {
        send: Some(classic::Send { messages: vec![message.into()], ..Default::default() }),
        ..Default::default()
    };
    SendBatch {
        queue: Some(classic::Queue { topic: TOPIC.into(), id: 0 }),
        grant,
        sends: vec![send],
        ..Default::default()
    }
}

/// The access point may not know yet that a user was deleted.
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_leaves_out_the_batches_of_a_user_that_it_does_not_know() {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    secured.admin(&format!("updateTopic -t {TOPIC} -w 1")).await;
    let settings = Settings {
        secret_file: Some(secured.file("cluster.secret")),
        require_secret: true,
        ..Default::default()
    };
    let leader = format!("http://{}", secured.cluster.nodes[0].addresses.client);
    let as_node =
        Transport::load(settings).unwrap().channel(&Endpoint::from_shared(leader).unwrap());

    let deleted = Grant {
        user: "deleted".into(),
        key_id: 1,
        source: "127.0.0.1".into(),
        operation: "SendMessage".into(),
        permissions: vec![Permission::topic(TOPIC, Actions::PUB)],
    };
    let round = Round {
        timeout_ms: 10_000,
        broker_name: secured.cluster.broker_name.clone(),
        grants: vec![deleted.encode_to_vec().into()],
        batches: vec![batch(Some(0)), batch(None), batch(Some(1))],
        ..Default::default()
    };
    eventually("only the node's own batch is stored", ELECTION, async || {
        let rounds = tokio_stream::once(round.clone());
        let results = ClassicCallsClient::new(as_node.clone()).rounds(rounds).await.unwrap();
        let result = results.into_inner().message().await.unwrap().unwrap();
        let finished = Vec::from_iter(result.batches.iter().map(|batch| batch.sends.len()));
        if finished == [0, 1, 0] { Ok(()) } else { Err(format!("{result:?}")) }
    })
    .await;
    secured.cluster.finish().await;
}
