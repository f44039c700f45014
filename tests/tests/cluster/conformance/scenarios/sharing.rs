//! Consumers of one group share its messages; a failed message is redelivered.

use std::collections::BTreeMap;

use proto::v2::MessageType;
use tests::eventually;
use tests::library::{Incoming, Push, Subscription};

use super::env::{TIMEOUT, TestEnv, send_many, unique_bodies};
use super::libraries::{Feature, has};

pub(super) async fn consumers_of_a_group_share_its_messages(env: &TestEnv<'_>) {
    let topic = env.topic("shared", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    let group = env.scoped("shared");
    let wanted = &Subscription::of(&group, &topic);
    let (sent, messages) = if has(env.language(), Feature::Push) {
        let members: Vec<Push<'_>> =
            futures::future::join_all((0..3).map(|_| env.push(wanted))).await;
        let sent = send_many(&producer, &topic, 100).await;
        eventually("everything is consumed", TIMEOUT, async || {
            match env.lag(&group, &topic).await {
                0 => Ok(()),
                left => Err(format!("{left} are left")),
            }
        })
        .await;
        let messages: Vec<Incoming> = members.iter().flat_map(Push::received).collect();
        (sent, messages)
    } else {
        let sent = send_many(&producer, &topic, 100).await;
        let members = futures::future::join_all((0..3).map(|_| env.drain(wanted))).await;
        (sent, members.into_iter().flatten().collect())
    };
    assert_eq!(unique_bodies(&messages), sent, "each message goes to exactly one member");
}

/// The attempts that a listener saw of each message, in order.
fn attempts(push: &Push<'_>) -> BTreeMap<String, Vec<u32>> {
    let mut attempts: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for message in push.received() {
        attempts.entry(message.text().to_owned()).or_default().push(message.attempt);
    }
    attempts
}

pub(super) async fn failed_messages_are_redelivered(env: &TestEnv<'_>) {
    if !has(env.language(), Feature::Push) {
        return;
    }
    let topic = env.topic("failed", MessageType::Normal).await;
    let group = env.scoped("failed");
    let push = env.push(&Subscription::of(&group, &topic).failing(1)).await;
    let producer = env.producer(&topic).await;
    let sent = send_many(&producer, &topic, 20).await;
    env.wait_for(&push, 2 * sent.len(), &group, &topic).await;
    let attempts = attempts(&push);
    assert_eq!(attempts.keys().cloned().collect::<Vec<_>>(), sent.into_iter().collect::<Vec<_>>());
    assert!(attempts.values().all(|attempts| *attempts == [1, 2]), "{attempts:?}");
}

/// One group's failures do not affect the others.
pub(super) async fn groups_retry_independently(env: &TestEnv<'_>) {
    if !has(env.language(), Feature::Push) {
        return;
    }
    let topic = env.topic("alone", MessageType::Normal).await;
    let groups: Vec<(String, u32)> =
        (0..3).map(|n| (env.scoped(&format!("alone-{n}")), n)).collect();
    let members = groups.iter().map(|(group, fails)| async {
        env.push(&Subscription::of(group, &topic).failing(*fails)).await
    });
    let members = futures::future::join_all(members).await;
    let producer = env.producer(&topic).await;
    let sent = send_many(&producer, &topic, 10).await.len();
    for ((group, fails), push) in groups.iter().zip(&members) {
        let expected: Vec<u32> = (1..=fails + 1).collect();
        env.wait_for(push, sent * expected.len(), group, &topic).await;
        let attempts = attempts(push);
        assert_eq!(attempts.len(), sent);
        assert!(attempts.values().all(|a| *a == expected), "{group}: {attempts:?}");
    }
}
