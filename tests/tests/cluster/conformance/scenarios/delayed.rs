//! Delayed messages: on time, in the past, too far ahead, recalled.

use std::time::Instant;

use proto::v2::{Code, MessageType};
use tests::eventually;
use tests::library::{Incoming, Outgoing, Refusal, Subscription};

use super::env::{INVISIBLE, TIMEOUT, TestEnv, must_send, now_ms, refused};
use super::libraries::{Feature, has};

/// The maximum delay, in ms.
const MAX_DELAY_MS: u64 = 24 * 3600 * 1000;
const MAX_LATENESS_MS: u64 = 1_000;

/// Polls until a message arrives. Returns it with its arrival time.
async fn next(env: &TestEnv<'_>, group: &str, topic: &str) -> (Incoming, u64) {
    let consumer = env.simple(&Subscription::of(group, topic)).await;
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        let mut messages = consumer.receive(1, INVISIBLE).await.expect("a receive succeeds");
        if let Some(message) = messages.pop() {
            let now = now_ms();
            consumer.ack(&message).await.expect("an ack succeeds");
            return (message, now);
        }
    }
    panic!("no message in {TIMEOUT:?}");
}

pub(super) async fn messages_arrive_at_their_time(env: &TestEnv<'_>) {
    let topic = env.topic("timed", MessageType::Delay).await;
    let producer = env.producer(&topic).await;
    let group = env.scoped("timed-push");
    let push = if has(env.language(), Feature::Push) {
        Some(env.push(&Subscription::of(&group, &topic)).await)
    } else {
        None
    };
    // A whole second, because one library supports nothing finer.
    let due = (now_ms() / 1000 + 7) * 1000;
    must_send(&producer, &Outgoing::to(&topic, "timed").deliver_at(due)).await;
    let (message, at) = next(env, &env.scoped("timed"), &topic).await;
    assert!(due <= at, "due at {due}, received at {at}");
    tests::assert_timing!(at < due + 5_000, "due at {due}, received at {at}");
    assert_eq!((message.text(), message.deliver_at_ms), ("timed", Some(due)));
    assert_eq!(message.attempt, 1);
    if let Some(push) = push {
        env.wait_for(&push, 1, &group, &topic).await;
        let received = push.received();
        assert_eq!(received.len(), 1);
        assert_eq!(received[0].deliver_at_ms, Some(due));
    }
}

pub(super) async fn past_delivery_time_is_delivered_immediately(env: &TestEnv<'_>) {
    let topic = env.topic("past", MessageType::Delay).await;
    let producer = env.producer(&topic).await;
    let past = (now_ms() / 1000 - 20) * 1000;
    let sent = now_ms();
    must_send(&producer, &Outgoing::to(&topic, "past").deliver_at(past)).await;
    let (message, at) = next(env, &env.scoped("past"), &topic).await;
    // This includes the consumer's startup.
    tests::assert_timing!(at < sent + 10_000, "it took {} ms", at - sent);
    assert_eq!(message.deliver_at_ms, Some(past), "the delivery time is preserved");
}

pub(super) async fn a_time_too_far_ahead_is_refused(env: &TestEnv<'_>) {
    let topic = env.topic("far", MessageType::Delay).await;
    let producer = env.producer(&topic).await;
    let at = |milliseconds: u64| Outgoing::to(&topic, "far").deliver_at(now_ms() + milliseconds);
    must_send(&producer, &at(MAX_DELAY_MS - 60_000)).await;
    refused(
        "24 h and 5 s",
        producer.send(&at(MAX_DELAY_MS + 5_000)).await,
        Code::IllegalDeliveryTime,
    );
}

pub(super) async fn a_message_can_be_recalled(env: &TestEnv<'_>) {
    let topic = env.topic("recalled", MessageType::Delay).await;
    let producer = env.producer(&topic).await;
    let soon = || (now_ms() / 1000 + 5) * 1000;
    let due = soon();
    let first = must_send(&producer, &Outgoing::to(&topic, "recalled").deliver_at(due)).await;
    if !has(env.language(), Feature::Recall) {
        assert!(first.recall_handle.is_none(), "this library shows no handles");
        assert_eq!(producer.recall(&topic, "none").await, Err(Refusal::Impossible));
        return;
    }
    let kept = must_send(&producer, &Outgoing::to(&topic, "kept").deliver_at(soon())).await;
    let handle = first.recall_handle.expect("a delayed message has a handle");
    assert_eq!(producer.recall(&topic, &handle).await.expect("in time"), first.id);
    assert_eq!(producer.recall(&topic, &handle).await.expect("a recall is idempotent"), first.id);
    let garbage = producer.recall(&topic, "bm9uc2Vuc2U").await;
    refused("a recall with a wrong handle", garbage, Code::BadRequest);

    let (message, _) = next(env, &env.scoped("recalled"), &topic).await;
    assert_eq!((message.text(), &message.id), ("kept", &kept.id));
    let handle = kept.recall_handle.expect("a delayed message has a handle");
    let late = producer.recall(&topic, &handle).await;
    refused("a recall of a delivered message", late, Code::PreconditionFailed);
    eventually("the recalled message is overdue", TIMEOUT, async || {
        let late = now_ms().saturating_sub(due);
        if late > MAX_LATENESS_MS { Ok(()) } else { Err(format!("{late} ms")) }
    })
    .await;
    let left = env.drain(&Subscription::of(&env.scoped("recalled"), &topic)).await;
    assert_eq!(left.len(), 0, "{left:?}");
}
