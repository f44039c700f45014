//! Clients and broker groups that remember the history that a restore has lost.

use std::collections::BTreeSet;
use std::slice;
use std::time::Duration;

use proto::clock::wall_now;
use proto::remoting::{Frame, Ticket};
use proto::v2::{self, MessageType, TransactionResolution::*};
use tests::classic::Connection;
use tests::producer::normal_message;
use tests::rpc::DEADLINE;
use tests::scratch::Scratch;
use tests::{Cluster, eventually, throughout};

use super::site::{Site, TIMEOUT, assert_has};
use super::{set, start};
use crate::delayed::delayed;
use crate::delivery::{admin, entry, push_request, stored};
use crate::fixture::check::level_5::{classic_send, connect, lock};

const POLL: Duration = Duration::from_secs(10);

/// The ids that the same requests get in one history.
struct Ids {
    transactions: Vec<String>,
    recall: String,
    receipt: v2::AckMessageEntry,
    ticket: u64,
}

async fn use_ids(site: &Site, history: u16, due: proto::Timestamp) -> Ids {
    let rpc = site.nodes()[0].rpc();
    let mut transactions = Vec::new();
    let send =
        async |message| rpc.send(slice::from_ref(&message), DEADLINE).await.unwrap().remove(0);
    for number in 0..40 {
        let id = jepsen::Message::new(history.into(), number);
        let mut half = normal_message("payments", id, format!("{history}-{number}").into());
        half.system_properties.as_mut().unwrap().message_type = MessageType::Transaction.into();
        transactions.push(send(half).await.transaction_id);
    }
    let recall = send(delayed("reminders", history.into(), due, 64)).await.recall_handle;
    let ticket = send_classic(&mut connect(&site.cluster).await, &format!("new-{history}")).await;
    let receipt =
        entry(rpc.receive(push_request("billing", "legacy"), POLL).await.unwrap().last().unwrap());
    Ids { transactions, recall, receipt, ticket }
}

async fn send_classic(connection: &mut Connection, body: &str) -> u64 {
    let sent = connection.ok(classic_send("legacy", 0, body)).await;
    Ticket::bits_in(sent.field("msgId").unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_id_of_a_lost_history_names_anything_new() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1), &store).await;
    let cluster = &site.cluster;
    let due = wall_now().plus(Duration::from_hours(1));
    cluster.topic_of("payments", 1, MessageType::Transaction).await;
    cluster.topic_of("reminders", 1, MessageType::Delay).await;
    cluster.topic("legacy", 1).await;
    let kept = send_classic(&mut connect(cluster).await, "kept").await;
    let (time, _) = site.moment().await;
    site.backed_up().await;
    let mut histories = vec![use_ids(&site, 1, due).await];
    assert!(lock(&mut connect(cluster).await, "first").await);
    for history in [2, 3] {
        site.lose_all_disks();
        site.restore(&format!("--until {time}")).await;
        assert!(!lock(&mut connect(cluster).await, "second").await, "the first may still use it");
        histories.push(use_ids(&site, history, due).await);
    }

    let new = histories.pop().unwrap();
    let rpc = site.nodes()[0].rpc();
    let mut classic = connect(cluster).await;
    let mut view =
        async |ticket| classic.call(Frame::new(33).with("offset", ticket)).await.code == 0;
    let ack = async |receipt| {
        let results = rpc.ack("billing", "legacy", vec![receipt]).await;
        results.is_ok_and(|it| it[0].status.as_ref().unwrap().code() == v2::Code::Ok)
    };
    for old in histories {
        for (id, resolution) in old.transactions.iter().zip([Rollback, Commit].repeat(20)) {
            rpc.end_transaction("payments", id, resolution).await.unwrap_err();
        }
        rpc.recall("reminders", &old.recall).await.unwrap_err();
        assert!(!view(old.ticket).await && !ack(old.receipt).await);
    }
    for (id, resolution) in new.transactions.iter().zip([Commit, Rollback].repeat(20)) {
        rpc.end_transaction("payments", id, resolution).await.unwrap();
    }
    rpc.recall("reminders", &new.recall).await.unwrap();
    assert!(view(kept).await && view(new.ticket).await && ack(new.receipt).await);
    let delivered = rpc.receive(push_request("audit", "payments"), POLL).await.unwrap();
    let committed = (0..40).step_by(2).map(|number| format!("3-{number}").into()).collect();
    assert_eq!(BTreeSet::from_iter(delivered.into_iter().map(|it| it.body)), committed);
    eventually("locks are granted again", TIMEOUT, async || {
        lock(&mut connect(cluster).await, "second").await.then_some(()).ok_or_else(String::new)
    })
    .await;
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_queue_in_a_route_takes_sends_after_one_group_is_restored() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1).groups(2), &store).await;
    let cluster = &site.cluster;
    let (time, _) = site.moment().await;
    for change in [
        "updateTopic -t created -w 2",
        "updateTopic -t orders -w 6 --retentionMs forever",
        "deleteTopic -t traffic --yes",
    ] {
        admin(cluster, change).await;
    }
    site.backed_up().await;
    site.lose_all_disks();
    let secret = store.path().join("secret");
    std::fs::write(&secret, "the secret of the operators").unwrap();
    set(&site.nodes()[0], &format!("admin.secret_file={}", secret.display()));
    let before = site.nodes()[0].process().log().len();
    site.restore(&format!("--until {time}")).await;
    for (topic, queues) in [("created", 2), ("orders", 6), ("traffic", 4)] {
        eventually(topic, TIMEOUT, async || {
            for group in &cluster.groups {
                let mut connection = Connection::open(group.nodes[0].addresses.client).await;
                let last = classic_send(topic, queues - 1, "sent").with("n", &group.name);
                let sent = connection.call(last).await;
                if sent.code != 0 {
                    return Err(sent.remark);
                }
            }
            let route = cluster.nameservers[0].rpc().query_route(topic).await;
            let found = route.map_err(|error| error.to_string())?.len();
            (found == 2 * queues as usize).then_some(()).ok_or(found.to_string())
        })
        .await;
        assert_eq!(stored(cluster, topic).await.len(), 2 * queues as usize);
    }
    site.nodes()[0].says(before, "retention set topic=orders").await;
    // A consumer that had read one message of the lost queue does not skip the new one.
    let pull = Frame::new(11).with("consumerGroup", "billing").with("topic", "created");
    let pull =
        pull.with("queueId", 1).with("queueOffset", 1).with("maxMsgNums", 1).with("sysFlag", 4);
    assert_eq!(connect(cluster).await.call(pull).await.field("nextBeginOffset"), Some("0"));
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_missed_two_restores_skips_nothing() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1), &store).await;
    site.cluster.topic("legacy", 1).await;
    let about = |code, group: &str| {
        Frame::new(code).with("consumerGroup", group).with("topic", "legacy").with("queueId", 0)
    };
    for round in 0..2 {
        let mut connection = connect(&site.cluster).await;
        for number in 0..5 {
            send_classic(&mut connection, &format!("{round}-{number}")).await;
        }
        if round == 0 {
            connection.ok(about(15, "billing").with("commitOffset", 5)).await;
        }
        site.nodes()[0].stop().await;
        site.lose_all_disks();
        site.restore("").await;
        site.backed_up().await;
    }
    // The position 8 is from before the first restore.
    for group in ["billing", "broadcasting"] {
        let pull = about(11, group).with("queueOffset", 8).with("maxMsgNums", 9).with("sysFlag", 4);
        let moved = connect(&site.cluster).await.call(pull).await;
        assert_eq!(moved.field("nextBeginOffset"), Some("5"), "{group}");
    }
    site.cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_messages_can_be_read_from_an_earlier_moment() {
    let store = Scratch::new();
    let (site, _) = start(Cluster::of(1), &store).await;
    let cluster = &site.cluster;
    let node = &site.nodes()[0];
    let has = async |count: u64| {
        let found = stored(cluster, "orders").await;
        (found.iter().sum::<u64>() == count).then_some(()).ok_or(format!("{found:?}"))
    };
    assert_eq!(cluster.producer("orders").send(50, 4).await, 50);
    let before_change = format!("--until {}", site.moment().await.0);
    admin(cluster, "updateBrokerConfig -k log.retention_time -v 1s").await;
    let until = format!("--until {}", site.moment().await.0);
    let end_grace = "updateBrokerConfig -k log.retention_grace -v 0s";
    admin(cluster, end_grace).await;
    cluster.topic("another", 1).await;
    eventually("they expire", TIMEOUT, async || has(0).await).await;
    site.backed_up().await;
    site.lose_all_disks();

    let shorter = format!("{before_change} --set log.retention_time=1s");
    assert!(!site.try_restore(&shorter).await.unwrap().contains("retention"));
    set(node, "log.retention_time=1s log.retention_paused=true");
    let output = site.restore(&until).await;
    assert_has(&output, "topic orders: retention expires 50 unread messages");
    assert_has(&output, "log.retention_paused=true");
    // The backup's limit is kept, although the only voter has a shorter one.
    node.says(0, "log.retention_time stays 3days").await;
    admin(cluster, end_grace).await;
    // A change of a topic starts a round of retention.
    cluster.topic("another", 1).await;
    throughout("they stay", Duration::from_secs(2), async || has(50).await).await;
    site.cluster.finish_with_everything_received("orders", &["billing"]).await;
}
