//! Every kind of read, across the boundary between offloaded and local messages.

use jepsen::Message;
use proto::admin::operation::Kind;
use proto::admin::{self, query_messages_request::By, reset_offsets::To};
use proto::remoting::Frame;
use proto::v2;
use tests::classic::Connection;
use tests::cluster::CATCH_UP;
use tests::eventually;
use tests::operation;
use tests::producer::id_of;

use super::steps::{BROKER, POLL, QUEUES, TOPIC, assert_all, number, pulls};
use super::{Site, assert_has, start};
use crate::delivery::push_request;
use crate::remoting::messages::records;
use crate::remoting::pop::pop;
use crate::remoting::{of_queue, open_served, pull};

/// The response codes of a pull: found, and no match so far.
const PULLED: [i32; 2] = [0, 20];

fn numbers(response: Frame) -> Vec<u64> {
    records(response.body).iter().map(|it| number(&it.body)).collect()
}

fn number_of(stored: &admin::StoredMessage) -> u64 {
    number(&stored.message.as_ref().unwrap().body)
}

async fn classic_pulls(client: &mut Connection, kind: &str, filter: &str) -> Vec<u64> {
    let mut found = Vec::new();
    for queue in 0..QUEUES {
        let mut offset = 0;
        while offset < 30 {
            let request = pull(offset).with("queueId", queue).with("maxMsgNums", 7);
            let request = request.with("expressionType", kind).with("subscription", filter);
            let response = client.call(request).await;
            assert!(PULLED.contains(&response.code), "{filter} at {offset}: {response:?}");
            let next = response.fields["nextBeginOffset"].parse().unwrap();
            assert!(next > offset, "{filter} at {offset}: {response:?}");
            offset = next;
            found.extend(numbers(response));
        }
    }
    found
}

/// Repeats `read` until it has returned as many messages as expected, and compares them.
async fn collects(expected: &[u64], mut read: impl AsyncFnMut() -> Vec<u64>) {
    let mut found = Vec::new();
    eventually("every message is delivered", CATCH_UP, async || {
        found.extend(read().await);
        (found.len() >= expected.len()).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
    assert_all(found, expected.to_vec());
}

async fn query(site: &Site, by: By) -> Vec<admin::StoredMessage> {
    let found = call!(site.query_messages(QueryMessagesRequest {
        topic: TOPIC.into(),
        broker_name: BROKER.into(),
        by: Some(by),
    }));
    found.unwrap().messages
}

#[tokio::test(flavor = "multi_thread")]
async fn every_replica_serves_pulls_of_both_protocols() {
    let (_store, site) = start(3, &[("read.mode", "follower")]).await;
    site.fill().await;
    site.cluster.replicas_agree().await;
    for node in site.nodes() {
        let mut client = open_served(node.addresses.client).await;
        assert_all(classic_pulls(&mut client, "TAG", "*").await, 0..120);
        pulls(&node.rpc(), 0..120).await;
        assert!(node.metric("raftmq_tier_fetched_bytes_total").await.unwrap() > 0.0, "{node:?}");
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_serves_classic_pulls_by_default() {
    let (_store, site) = start(3, &[]).await;
    site.fill().await;
    let follower = site.cluster.followers().await.remove(0);
    let mut client = open_served(follower.addresses.client).await;
    eventually("the follower reads objects", CATCH_UP, async || {
        assert_all(classic_pulls(&mut client, "TAG", "*").await, 0..120);
        let fetched = follower.metric("raftmq_tier_fetched_bytes_total").await;
        matches!(fetched, Ok(1.0..)).then_some(()).ok_or(format!("{fetched:?}"))
    })
    .await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn receives_pops_and_pulls_apply_their_filters() {
    let (_store, site) = start(1, &[]).await;
    site.fill().await;
    let rpc = site.rpc().await;
    let mut client = open_served(rpc.address()).await;
    let tag = ("TAG", v2::FilterType::Tag);
    let sql = ("SQL92", v2::FilterType::Sql);
    let cases: [(_, _, Vec<u64>); 4] = [
        (tag, "*", (0..120).collect()),
        (tag, "t1", (1..120).step_by(3).collect()),
        (sql, "n BETWEEN 70 AND 89", (70..90).collect()),
        (sql, "n >= 110", (110..120).collect()),
    ];
    for (case, ((kind, grpc_kind), filter, expected)) in cases.into_iter().enumerate() {
        let mut receive = push_request(&format!("grpc-{case}"), TOPIC);
        receive.filter_expression =
            Some(v2::FilterExpression { r#type: grpc_kind.into(), expression: filter.into() });
        collects(&expected, async || {
            let messages = rpc.receive(receive.clone(), POLL).await.unwrap();
            messages.iter().map(|it| number(&it.body)).collect()
        })
        .await;

        let pop = pop().with("consumerGroup", format!("classic-{case}")).with("queueId", -1);
        let pop = pop.with("initMode", 0).with("expType", kind).with("exp", filter);
        collects(&expected, async || numbers(client.call(pop.clone()).await)).await;
        assert_all(classic_pulls(&mut client, kind, filter).await, expected);
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_by_time_finds_the_exact_offsets() {
    let (_store, site) = start(1, &[]).await;
    site.fill().await;
    let mut stored = query(&site, By::Any(admin::QueueChoice::default())).await;
    assert_all(stored.iter().map(number_of).collect(), 0..120);
    stored.sort_by_key(number_of);
    site.receives("billing", 0..120, 1).await;
    for n in [100, 80, 61, 40, 18, 0] {
        let time = stored[n].stored_ms;
        let reset = admin::ResetOffsets {
            group: "billing".into(),
            topic: TOPIC.into(),
            to: Some(To::TimeMs(time)),
            ..Default::default()
        };
        let reset =
            operation::apply(&site.cluster.nameservers[0].rpc(), Kind::ResetOffsets(reset)).await;
        let first = stored.partition_point(|it| it.stored_ms < time) as u64;
        assert_eq!(operation::queues(reset).iter().map(|it| it.to_offset).sum::<u64>(), first);
        site.receives("billing", first..120, 1).await;
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queries_and_browsing_find_every_message() {
    let (_store, site) = start(1, &[]).await;
    site.fill().await;
    let found = async |by| query(&site, by).await.iter().map(number_of).collect::<Vec<_>>();
    for n in 0..120 {
        let place = admin::QueuePlace { queue_id: n % 4, offset: (n / 4).into() };
        for by in [By::Place(place), By::MessageId(id_of(Message(n.into())))] {
            assert_all(found(by).await, [n.into()]);
        }
    }
    assert_all(found(By::Key("k2".into())).await, (2..120).step_by(5));
    assert_all(found(By::Key("absent".into())).await, []);

    let mut client = open_served(site.nodes()[0].addresses.client).await;
    let by_key = of_queue(12).with("key", "k2").with("maxNum", 32);
    let by_key = by_key.with("beginTimestamp", 0).with("endTimestamp", i64::MAX);
    assert_all(numbers(client.ok(by_key).await), (2..120).step_by(5));
    let ticket = records(client.ok(pull(3)).await.body)[0].ticket;
    assert_all(numbers(client.ok(Frame::new(33).with("offset", ticket)).await), [12]);

    for (tags, key, step) in [("", "", 1), ("t0", "", 3), ("", "k0", 5)] {
        let mut before = None;
        collects(&Vec::from_iter((0..120).step_by(step)), async || {
            let query = admin::BrowseMessagesRequest {
                topic: TOPIC.into(),
                tags: tags.into(),
                key: key.into(),
                before: before.take(),
                max: 17,
                ..Default::default()
            };
            let page = call!(site.scan_messages(ScanMessagesRequest { query: Some(query) }));
            let page = page.unwrap();
            before = page.next;
            page.messages.iter().map(|it| number_of(it.stored.as_ref().unwrap())).collect()
        })
        .await;
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_of_the_objects_continues_where_it_stopped() {
    let (store, site) = start(1, &[]).await;
    for end in [5, 10, 15] {
        site.send(end - 5..end).await;
        site.offload(end).await;
    }
    let query = admin::QueryMessagesRequest {
        topic: TOPIC.into(),
        by: Some(By::Key("k2".into())),
        max: 1,
        ..Default::default()
    };
    let mut found = Vec::new();
    let mut cursor = String::new();
    for _ in 0..3 {
        let page = call!(
            site.search_tier(SearchTierRequest { query: Some(query.clone()), cursor: cursor })
        );
        let page = page.unwrap();
        found.extend(page.messages.into_iter().map(|it| number(&it.message.unwrap().body)));
        cursor = page.next;
    }
    assert_eq!(found, [12, 7, 2]);

    site.nodes()[0].stop().await;
    std::fs::remove_file(store.objects().pop().unwrap()).unwrap();
    site.nodes()[0].start();
    site.retains(TOPIC, 15).await;
    let output = site.mqadmin("queryMsgByKey -t orders -k k0").await.unwrap();
    assert_has(&output, "not fully searched");
    site.cluster.finish().await;
}
