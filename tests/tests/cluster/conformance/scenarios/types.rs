//! A topic accepts only messages of its type. The library or the server refuses others.

use proto::v2::{Code, MessageType};
use tests::library::{Ending, Incoming, Outgoing, Refusal, Subscription, Verdict};

use super::env::{TestEnv, must_send, now_ms, refused, refused_by_library, type_name};
use super::libraries::{Check, Feature, checks, has};

const KINDS: [MessageType; 4] =
    [MessageType::Normal, MessageType::Fifo, MessageType::Delay, MessageType::Transaction];

pub(super) async fn topic_accepts_only_its_message_type(env: &TestEnv<'_>) {
    for accepted in KINDS {
        let topic = env.topic(&format!("takes-{}", type_name(accepted)), accepted).await;
        let producer = env.transaction_producer(&topic, Verdict::Rollback).await;
        for kind in KINDS {
            let message = Outgoing::to(&topic, &type_name(kind));
            let message = match kind {
                MessageType::Fifo => message.message_group("g"),
                MessageType::Delay => message.deliver_at(now_ms() + 1_000),
                MessageType::Transaction => message.transaction(Ending::Commit),
                _ => message,
            };
            let case = format!("{kind:?} to a topic for {accepted:?}");
            if kind == accepted {
                must_send(&producer, &message).await;
            } else if checks(env.language(), Check::MessageType) {
                refused_by_library(&case, producer.send(&message).await);
            } else {
                let sent = producer.send(&message).await;
                refused(&case, sent, Code::MessagePropertyConflictWithType);
            }
        }
        producer.close().await.expect("it closes");
        let group = env.scoped("takes");
        let consumer = Subscription::of(&group, &topic);
        let mut received = env.drain(&consumer).await;
        if accepted == MessageType::Delay && received.is_empty() {
            received = env.drain(&consumer).await;
        }
        let bodies: Vec<&str> = received.iter().map(Incoming::text).collect();
        assert_eq!(bodies, [type_name(accepted)]);
    }
}

pub(super) async fn priority_needs_a_priority_topic(env: &TestEnv<'_>) {
    let topic = env.topic("no-priority", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    let message = Outgoing { priority: Some(3), ..Outgoing::to(&topic, "urgent") };
    let sent = producer.send(&message).await;
    if has(env.language(), Feature::Priority) {
        refused_by_library("a priority", sent);
    } else {
        assert_eq!(sent.expect_err("it has none"), Refusal::Impossible);
    }
}
