//! Tag and SQL filters select exactly the matching messages.

use std::collections::BTreeSet;

use futures::StreamExt;
use proto::v2::{Code, MessageType};
use tests::library::{Incoming, Outgoing, Refusal, Subscription};
use tests::official::Language;

use super::env::{BATCH, INVISIBLE, TestEnv, must_send, refused, unique_bodies};
use super::libraries::{Feature, has};

/// With dozens starting in one process, the Python client misses its own request timeout.
const MAX_PYTHON_CONSUMERS: usize = 6;

fn bodies(messages: &[Incoming]) -> BTreeSet<&str> {
    messages.iter().map(Incoming::text).collect()
}

/// Asserts that each subscription, in its own group, receives exactly its expected bodies.
async fn assert_selects(env: &TestEnv<'_>, wanted: Vec<(Subscription, BTreeSet<&str>)>) {
    let checks = wanted.iter().map(|(subscription, expected)| async move {
        let received = env.drain(subscription).await;
        unique_bodies(&received);
        assert_eq!(&bodies(&received), expected, "{:?} by receiving", subscription.filter);
        if has(env.language(), Feature::Push) {
            let group = format!("{}-push", subscription.group);
            let subscription = Subscription { group, ..subscription.clone() };
            let push = env.push(&subscription).await;
            let group = &subscription.group;
            let topic = &subscription.topic;
            env.wait_for(&push, expected.len(), group, topic).await;
            let received = push.received();
            push.close().await.expect("it closes");
            unique_bodies(&received);
            assert_eq!(&bodies(&received), expected, "{:?} by push", subscription.filter);
        }
    });
    let limit = (env.language() == Language::Python).then_some(MAX_PYTHON_CONSUMERS);
    futures::stream::iter(checks).for_each_concurrent(limit, |check| check).await;
}

pub(super) async fn tags_select_messages(env: &TestEnv<'_>) {
    let topic = env.topic("tags", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    let long = "t".repeat(10 << 10);
    // "AaAa" and "BBBB" collide in Java's hash. These two collide in the server's (FNV-1a).
    let one = "8yn0iYCKYHlIj4-BwPqk";
    let other = "GReLUrM4wMqfg9yzV3KQ";
    let tags =
        ["a", "b", "AaAa", "BBBB", "Case", "case", "标签", "😱", &long, "*", "c d", one, other];
    for tag in tags {
        let body = if tag == long { "long" } else { tag };
        must_send(&producer, &Outgoing::to(&topic, body).tag(tag)).await;
    }
    must_send(&producer, &Outgoing::to(&topic, "untagged")).await;
    let everything: BTreeSet<&str> =
        tags.iter().map(|t| if *t == long { "long" } else { *t }).chain(["untagged"]).collect();

    let rows: [(&str, &[&str]); 15] = [
        (one, &[one]),
        (other, &[other]),
        ("a", &["a"]),
        ("a||b", &["a", "b"]),
        ("a || b", &["a", "b"]),
        ("  a ||b  ", &["a", "b"]),
        ("a || b || a", &["a", "b"]),
        ("AaAa", &["AaAa"]),
        ("BBBB", &["BBBB"]),
        ("Case", &["Case"]),
        ("标签 || 😱", &["标签", "😱"]),
        (&long, &["long"]),
        ("c d", &["c d"]),
        ("nobody", &[]),
        ("a || nobody", &["a"]),
    ];
    let group = |n: usize| env.scoped(&format!("tags-{n}"));
    let mut wanted: Vec<(Subscription, BTreeSet<&str>)> = Vec::new();
    for (n, (filter, expected)) in rows.into_iter().enumerate() {
        let subscription = Subscription::of(&group(n), &topic).tags(filter);
        wanted.push((subscription, expected.iter().copied().collect()));
    }
    wanted.push((Subscription::of(&group(rows.len()), &topic), everything));
    assert_selects(env, wanted).await;
}

pub(super) async fn sql_expressions_select_messages(env: &TestEnv<'_>) {
    let topic = env.topic("sql", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    for (body, price, colour, tag) in [
        ("10", "10", "red", "x"),
        ("20", "20", "green", "x"),
        ("30", "30", "red", "y"),
        ("40", "40", "蓝", "y"),
    ] {
        let message = Outgoing::to(&topic, body).property("price", price);
        must_send(&producer, &message.property("colour", colour).tag(tag)).await;
    }
    must_send(&producer, &Outgoing::to(&topic, "bare")).await;
    let rows: [(&str, &[&str]); 24] = [
        ("price > 20", &["30", "40"]),
        ("price >= 20 AND price <= 30", &["20", "30"]),
        ("price BETWEEN 20 AND 30", &["20", "30"]),
        ("price NOT BETWEEN 20 AND 30", &["10", "40"]),
        ("colour = 'red' OR colour = '蓝'", &["10", "30", "40"]),
        ("colour IN ('red', 'green') AND price <> 30", &["10", "20"]),
        ("unknown = 'x'", &[]),
        ("unknown > 1", &[]),
        ("price IS NULL", &["bare"]),
        ("TAGS = 'y' AND price IS NOT NULL", &["30", "40"]),
        ("TRUE", &["10", "20", "30", "40", "bare"]),
        // A comparison with a missing property is unknown, and so is its negation.
        ("NOT (price > 20)", &["10", "20"]),
        ("unknown <> 'x'", &[]),
        ("NOT (unknown = 'x')", &[]),
        ("unknown BETWEEN 1 AND 2", &[]),
        ("NOT (unknown BETWEEN 1 AND 2)", &[]),
        ("unknown NOT IN ('x')", &[]),
        ("unknown IS NULL AND price > 30", &["40"]),
        ("NOT (unknown IS NULL)", &[]),
        ("unknown = 'x' OR price = 10", &["10"]),
        ("NOT (unknown = 'x' AND price = 10)", &["20", "30", "40"]),
        ("NOT (unknown = 'x' OR price = 10)", &[]),
        // A non-numeric value matches no numeric comparison.
        ("colour > 1", &[]),
        ("TAGS IS NULL", &["bare"]),
    ];
    let rows = rows.into_iter().enumerate().map(|(n, (expression, expected))| {
        let group = env.scoped(&format!("sql-{n}"));
        let subscription = Subscription::of(&group, &topic).sql(expression);
        (subscription, expected.iter().copied().collect())
    });
    assert_selects(env, rows.collect()).await;
}

pub(super) async fn invalid_expression_is_refused(env: &TestEnv<'_>) {
    let env = &env.in_own_process().await;
    let topic = env.topic("wrong-sql", MessageType::Normal).await;
    let wanted = Subscription::of(&env.scoped("wrong-sql"), &topic).sql("price >");
    if !has(env.language(), Feature::FailsOnInvalidFilter) {
        // It waits forever for settings, and reports the reason only in its own log.
        let started = env.library.simple(&wanted).await;
        assert!(matches!(started, Err(Refusal::Hangs)), "{started:?}");
        return;
    }
    match env.library.simple(&wanted).await {
        Ok(consumer) => {
            let received = consumer.receive(BATCH, INVISIBLE).await;
            refused("a wrong expression", received, Code::IllegalFilterExpression);
        }
        Err(refusal) => assert!(matches!(refusal, Refusal::Library { .. }), "{refusal:?}"),
    }
}
