//! Clients that are started without a required part. Most libraries check that themselves; a client
//! that passes their check must fail to start, or be unusable.

use proto::v2::MessageType;
use tests::library::{Options, Outgoing, Part, Refusal, Subscription};

use super::env::{TestEnv, must_send};
use super::libraries::{Feature, Start, has, started_without};

pub(super) async fn a_producer_needs_a_configuration(env: &TestEnv<'_>) {
    let topic = env.topic("unconfigured", MessageType::Normal).await;
    let options = Options { without: Some(Part::Configuration), ..Options::default() };
    let started = env.library.producer_with(&[&topic], options).await.map(drop);
    assert_eq!(mismatch(env, "producer", Part::Configuration, &started), None);
    // Other clients in the process are unaffected.
    must_send(&env.producer(&topic).await, &Outgoing::to(&topic, "configured")).await;
}

pub(super) async fn a_simple_consumer_needs_its_parts(env: &TestEnv<'_>) {
    let topic = env.topic("partial", MessageType::Normal).await;
    let mut mismatches = Vec::new();
    for part in [Part::Configuration, Part::Group, Part::Subscription] {
        let wanted = Subscription::of(&env.scoped("partial"), &topic).without(part).waiting(1_000);
        let started = env.library.simple(&wanted).await;
        mismatches.extend(mismatch(env, "simple consumer", part, &started.map(drop)));
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}

pub(super) async fn a_push_consumer_needs_its_parts(env: &TestEnv<'_>) {
    if !has(env.language(), Feature::Push) {
        return;
    }
    let topic = env.topic("unheard", MessageType::Normal).await;
    let mut mismatches = Vec::new();
    for part in [Part::Configuration, Part::Group, Part::Subscription, Part::Listener] {
        let wanted = Subscription::of(&env.scoped("unheard"), &topic).without(part);
        let started = env.library.push(&wanted).await.map(drop);
        mismatches.extend(mismatch(env, "push consumer", part, &started));
    }
    assert!(mismatches.is_empty(), "{mismatches:#?}");
}

/// Describes how the result differs from [`started_without`], if it does.
fn mismatch(
    env: &TestEnv<'_>,
    client: &str,
    part: Part,
    started: &Result<(), Refusal>,
) -> Option<String> {
    let expected = started_without(env.language(), client, part);
    let met = match expected {
        Start::Refused => matches!(started, Err(Refusal::Library { .. })),
        Start::Impossible => *started == Err(Refusal::Impossible),
        Start::Succeeds => started.is_ok(),
        Start::Hangs => *started == Err(Refusal::Hangs),
    };
    let text =
        || format!("a {client} without its {part:?}: expected {expected:?}, got {started:?}");
    (!met).then(text)
}
