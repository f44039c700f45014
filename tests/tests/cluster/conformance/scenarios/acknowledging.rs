//! Simple consumers: acks, late acks and changes of the invisible duration.

use std::time::{Duration, Instant};

use proto::v2::{Code, MessageType};
use tests::library::{Incoming, Outgoing, Refusal, Simple, Subscription};

use super::env::{
    BATCH, INVISIBLE, TIMEOUT, TestEnv, must_send, refused, send_many, unique_bodies,
};
use super::libraries::{Feature, has};

/// The minimum invisible duration.
const SHORT: Duration = Duration::from_secs(10);
/// The maximum lateness of a redelivery.
const MAX_LATENESS: Duration = Duration::from_secs(5);

pub(super) async fn acked_messages_are_not_redelivered(env: &TestEnv<'_>) {
    let topic = env.topic("acked", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    let sent = send_many(&producer, &topic, 50).await;
    let wanted = Subscription::of(&env.scoped("acked"), &topic);
    let consumer = env.simple(&wanted).await;
    let first = consumer.receive(50, SHORT).await.expect("a receive succeeds");
    assert!((1..=BATCH as usize).contains(&first.len()), "{} received", first.len());
    let (left, acked) = first.split_at(first.len() / 2);
    for message in acked {
        consumer.ack(message).await.expect("an ack succeeds");
    }
    // A second ack has no effect on the messages, whatever its response.
    let _ = consumer.ack(&acked[0]).await;
    let rest = env.drain_with(&consumer, &wanted).await;
    let (again, fresh): (Vec<Incoming>, Vec<Incoming>) =
        rest.into_iter().partition(|m| left.iter().any(|l| l.id == m.id));
    assert_eq!(again.len(), left.len());
    assert!(again.iter().all(|m| m.attempt == 2), "{again:?}");
    assert!(fresh.iter().all(|m| m.attempt == 1), "{fresh:?}");
    let once: Vec<Incoming> = acked.iter().chain(left).chain(&fresh).cloned().collect();
    assert_eq!(unique_bodies(&once), sent);
}

pub(super) async fn late_ack_is_refused(env: &TestEnv<'_>) {
    let topic = env.topic("late", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    must_send(&producer, &Outgoing::to(&topic, "late")).await;
    let consumer = env.simple(&Subscription::of(&env.scoped("late"), &topic)).await;
    let message = receive_one(&consumer, SHORT).await;
    tokio::time::sleep(SHORT + Duration::from_secs(1)).await;
    let late = consumer.ack(&message).await;
    if has(env.language(), Feature::ReportsRefusedAcks) {
        refused("a late ack", late, Code::InvalidReceiptHandle);
    } else {
        late.expect("this library ignores the refusal");
    }
    let again = receive_one(&consumer, SHORT).await;
    assert_eq!((&again.id, again.attempt), (&message.id, 2));
    consumer.ack(&again).await.expect("in time");
    if has(env.language(), Feature::ChangeInvisible) {
        let changed = consumer.change(&again, SHORT).await;
        refused("a change after the ack", changed, Code::InvalidReceiptHandle);
    }
    assert_eq!(consumer.receive(1, SHORT).await.expect("nothing is left").len(), 0);
}

pub(super) async fn a_changed_duration_counts_from_its_change(env: &TestEnv<'_>) {
    let topic = env.topic("changed", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    let consumer = env.simple(&Subscription::of(&env.scoped("changed"), &topic)).await;
    if !has(env.language(), Feature::ChangeInvisible) {
        must_send(&producer, &Outgoing::to(&topic, "fixed")).await;
        let message = receive_one(&consumer, SHORT).await;
        assert_eq!(consumer.change(&message, SHORT).await, Err(Refusal::Impossible));
        return;
    }
    for (body, first, then) in [("shorter", INVISIBLE, SHORT), ("longer", SHORT, 2 * SHORT)] {
        must_send(&producer, &Outgoing::to(&topic, body)).await;
        let message = receive_one(&consumer, first).await;
        let start = Instant::now();
        consumer.change(&message, then).await.expect("a change succeeds");
        let again = receive_one(&consumer, SHORT).await;
        let after = start.elapsed();
        assert_eq!((again.text(), again.attempt), (body, 2));
        // Allow for a round trip between the two measurements.
        let soonest = then - Duration::from_millis(200);
        assert!(soonest <= after, "{body}: after {after:?}");
        tests::assert_timing!(after < then + MAX_LATENESS, "{body}: after {after:?}");
        consumer.ack(&again).await.expect("in time");
    }
}

async fn receive_one(consumer: &Simple<'_>, invisible: Duration) -> Incoming {
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        let mut messages = consumer.receive(1, invisible).await.expect("a receive succeeds");
        if let Some(message) = messages.pop() {
            return message;
        }
    }
    panic!("no message in {TIMEOUT:?}");
}
