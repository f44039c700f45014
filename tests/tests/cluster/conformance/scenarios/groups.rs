//! Consumer groups are independent: each receives every message.

use proto::v2::MessageType;
use tests::library::Subscription;

use super::env::{TestEnv, send_many, unique_bodies};
use super::libraries::{Feature, has};

pub(super) async fn every_group_receives_every_message(env: &TestEnv<'_>) {
    let topic = env.topic("groups", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    let sent = send_many(&producer, &topic, 100).await;
    let received = (0..3).map(|n| {
        let subscription = Subscription::of(&env.scoped(&format!("groups-{n}")), &topic);
        async move {
            if !has(env.language(), Feature::Push) {
                return env.drain(&subscription).await;
            }
            let push = env.push(&subscription).await;
            env.wait_for(&push, 100, &subscription.group, &subscription.topic).await;
            push.received()
        }
    });
    for messages in futures::future::join_all(received).await {
        assert_eq!(unique_bodies(&messages), sent);
    }
}
