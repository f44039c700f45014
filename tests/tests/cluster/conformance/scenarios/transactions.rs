//! Transactions that producers end themselves or on a transaction check. With the defaults, the
//! check comes after six seconds.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::admin::ListTransactionsRequest;
use proto::v2::MessageType;
use tests::eventually;
use tests::library::{Ending, Outgoing, Producer, Subscription, Verdict};
use tests::rpc::Rpc;

use super::env::{TestEnv, must_send, unique_bodies};
use super::libraries::{Feature, has};

/// Time from a send until the checker's decision takes effect.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

async fn transact(producer: &Producer<'_>, topic: &str, body: String, ending: Ending) -> String {
    must_send(producer, &Outgoing::to(topic, &body).tag("t").transaction(ending)).await;
    body
}

async fn wait_until_resolved(env: &TestEnv<'_>, topic: &str) {
    eventually("no transaction is open", CHECK_TIMEOUT, async || {
        let rpc = Rpc::new(env.cluster.nameservers[0].address);
        let response = rpc.admin().list_transactions(ListTransactionsRequest::default()).await;
        let open = response.map_err(|e| e.to_string())?.into_inner().transactions;
        match open.iter().filter(|t| t.topic == topic).count() {
            0 => Ok(()),
            count => Err(format!("{count} are open")),
        }
    })
    .await;
}

/// Asserts that every kind of consumer receives exactly these bodies.
async fn assert_visible(env: &TestEnv<'_>, topic: &str, expected: &BTreeSet<String>) {
    let group = format!("{topic}-simple");
    let received = env.drain(&Subscription::of(&group, topic)).await;
    assert_eq!(&unique_bodies(&received), expected);
    assert!(received.iter().all(|m| m.tag.as_deref() == Some("t") && m.attempt == 1));
    if has(env.language(), Feature::Push) {
        let group = format!("{topic}-push");
        let push = env.push(&Subscription::of(&group, topic)).await;
        env.wait_for(&push, expected.len(), &group, topic).await;
        assert_eq!(&unique_bodies(&push.received()), expected);
    }
}

pub(super) async fn a_producer_commits_and_rolls_back(env: &TestEnv<'_>) {
    let topic = env.topic("decided", MessageType::Transaction).await;
    let producer = env.transaction_producer(&topic, Verdict::Unknown).await;
    let mut expected = BTreeSet::new();
    for n in 0..10 {
        let committed = transact(&producer, &topic, format!("commit {n}"), Ending::Commit).await;
        expected.insert(committed);
        transact(&producer, &topic, format!("rollback {n}"), Ending::Rollback).await;
    }
    wait_until_resolved(env, &topic).await;
    assert_visible(env, &topic, &expected).await;
    assert_eq!(producer.asked().len(), 0, "no transaction was checked");
}

/// Some are committed directly, the others by the checker.
pub(super) async fn transaction_checker_commits(env: &TestEnv<'_>) {
    let topic = env.topic("asked-commit", MessageType::Transaction).await;
    let producer = env.transaction_producer(&topic, Verdict::Commit).await;
    let mut expected = BTreeSet::new();
    let mut open = BTreeSet::new();
    for n in 0..5 {
        expected.insert(transact(&producer, &topic, format!("at once {n}"), Ending::Commit).await);
        open.insert(transact(&producer, &topic, format!("asked {n}"), Ending::Open).await);
    }
    wait_until_resolved(env, &topic).await;
    let asked = producer.asked();
    assert_eq!(asked.iter().map(|m| m.text().to_owned()).collect::<BTreeSet<_>>(), open);
    assert!(asked.iter().all(|m| m.topic == topic && m.tag.as_deref() == Some("t")));
    expected.extend(open);
    assert_visible(env, &topic, &expected).await;
}

pub(super) async fn transaction_checker_rolls_back(env: &TestEnv<'_>) {
    let topic = env.topic("asked-rollback", MessageType::Transaction).await;
    let producer = env.transaction_producer(&topic, Verdict::Rollback).await;
    let mut expected = BTreeSet::new();
    let mut open = BTreeSet::new();
    for n in 0..5 {
        expected.insert(transact(&producer, &topic, format!("at once {n}"), Ending::Commit).await);
        open.insert(transact(&producer, &topic, format!("asked {n}"), Ending::Open).await);
    }
    wait_until_resolved(env, &topic).await;
    let asked: BTreeSet<String> = producer.asked().iter().map(|m| m.text().to_owned()).collect();
    assert_eq!(asked, open);
    assert_visible(env, &topic, &expected).await;
}
