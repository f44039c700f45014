//! Client startup, and the immediate errors for invalid requests.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::v2::{Code, MessageType};
use tests::library::{Keys, Options, Outgoing, Producer, Refusal, Subscription};
use tests::official::Language;

use super::env::{
    BATCH, INVISIBLE, TIMEOUT, TestEnv, must_send, refused, refused_by_either, refused_by_library,
    send_many, unique_bodies,
};
use super::libraries::{Check, Feature, checks, has};

pub(super) async fn producers_start(env: &TestEnv<'_>) {
    let topic = env.topic("starts", MessageType::Normal).await;
    let twice = env.library.producer(&[&topic, &topic], None).await.expect("it starts");
    must_send(&twice, &Outgoing::to(&topic, "named twice")).await;
    twice.close().await.expect("it closes");
    // The other libraries, and the server, treat fewer than one attempt as one.
    for attempts in [1, -1] {
        let options = Options { attempts: Some(attempts), ..Options::default() };
        let started = env.library.producer_with(&[&topic], options).await;
        if attempts < 1 && checks(env.language(), Check::Attempts) {
            refused_by_library("fewer attempts than one", started.map(drop));
            must_send(&env.producer(&topic).await, &Outgoing::to(&topic, "refused")).await;
            continue;
        }
        let producer = started.expect("it starts");
        must_send(&producer, &Outgoing::to(&topic, &format!("{attempts} attempts"))).await;
        producer.close().await.expect("it closes");
    }
    // All other scenarios run without keys, and are unsigned.
    let keys = Keys { access_key: Some("billing".into()), secret_key: Some("secret".into()) };
    let signed = |keys| Options { keys: Some(keys), ..Options::default() };
    let signing = env.library.producer_with(&[&topic], signed(keys.clone())).await;
    let signing = signing.expect("it starts");
    must_send(&signing, &Outgoing::to(&topic, "signed")).await;
    signing.close().await.expect("it closes");
    if checks(env.language(), Check::Keys) {
        let halves = [
            Keys { access_key: None, ..keys.clone() },
            Keys { secret_key: None, ..keys },
            Keys::default(),
        ];
        for half in halves {
            let case = format!("{half:?}");
            let started = env.library.producer_with(&[&topic], signed(half)).await;
            refused_by_library(&case, started.map(drop));
        }
    }
    if !has(env.language(), Feature::StartsWithoutTopics) {
        assert_eq!(env.library.producer(&[], None).await.map(drop), Err(Refusal::Hangs));
    }
    let unnamed = producer_of_any_topic(env, &topic).await;
    must_send(&unnamed, &Outgoing::to(&topic, "not named")).await;
    unnamed.close().await.expect("it closes");
    let group = env.scoped("starts");
    assert_eq!(env.drain(&Subscription::of(&group, &topic)).await.len(), 5);
}

/// A producer that is given no topic, or this one if its library needs one to start.
async fn producer_of_any_topic<'a>(env: &'a TestEnv<'_>, topic: &str) -> Producer<'a> {
    if has(env.language(), Feature::StartsWithoutTopics) {
        env.library.producer(&[], None).await.expect("it starts")
    } else {
        env.producer(topic).await
    }
}

/// Asynchronous calls have the same results as synchronous ones, with many in flight.
pub(super) async fn async_calls_behave_like_sync_calls(env: &TestEnv<'_>) {
    let topic = &env.topic("calls", MessageType::Normal).await;
    let wanted = Subscription::of(&env.scoped("calls"), topic).waiting(10_000);
    let consumer = env.simple(&wanted).await;
    // The topic is empty and the group is new. All polls must still return.
    let polls = (0..5).map(|_| consumer.receive_asynchronously(BATCH, INVISIBLE));
    for messages in futures::future::join_all(polls).await {
        assert_eq!(messages.expect("an empty poll").len(), 0);
    }
    let producer = env.producer(topic).await;
    let bodies: BTreeSet<String> = (0..50).map(|n| format!("message {n}")).collect();
    let calls = bodies.iter().map(|body| {
        let message = Outgoing { asynchronous: true, ..Outgoing::to(topic, body) };
        let producer = &producer;
        async move { producer.send(&message).await.expect("it is accepted").id }
    });
    let ids: BTreeSet<String> = futures::future::join_all(calls).await.into_iter().collect();
    assert_eq!(ids.len(), bodies.len(), "each has a receipt of its own");
    let wrong = Outgoing { asynchronous: true, ..Outgoing::to(topic, "wrong").tag("a\0") };
    refused("NUL in a tag", producer.send(&wrong).await, Code::IllegalMessageTag);

    let mut delivered = Vec::new();
    let start = Instant::now();
    while delivered.len() < bodies.len() && start.elapsed() < TIMEOUT {
        let received = consumer.receive_asynchronously(BATCH, INVISIBLE).await;
        for message in received.expect("a receive succeeds") {
            consumer.ack(&message).await.expect("an ack succeeds");
            delivered.push(message);
        }
    }
    assert_eq!(unique_bodies(&delivered), bodies);
    assert_eq!(delivered.iter().map(|m| m.id.clone()).collect::<BTreeSet<_>>(), ids);
}

/// The error codes are RocketMQ's.
pub(super) async fn invalid_topic_and_group_names_are_refused(env: &TestEnv<'_>) {
    let env = &env.in_own_process().await;
    let topic = env.topic("names", MessageType::Normal).await;
    let producer = producer_of_any_topic(env, &topic).await;
    let assert_error = |case: &str, check: Check, result: Result<(), Refusal>, code: Code| {
        if checks(env.language(), check) {
            refused_by_library(case, result);
        } else {
            refused(case, result, code);
        }
    };
    for name in ["no topic", "topic?", "主题"] {
        let sent = producer.send(&Outgoing::to(name, "nowhere")).await.map(drop);
        assert_error(name, Check::TopicName, sent, Code::IllegalTopic);
    }
    let long = "t".repeat(128);
    let sent = producer.send(&Outgoing::to(&long, "nowhere")).await.map(drop);
    refused_by_either("a topic of 128 letters", sent, Code::IllegalTopic);
    let sent = producer.send(&Outgoing::to("rmq_sys_own", "nowhere")).await.map(drop);
    refused_by_either("a topic of the system", sent, Code::IllegalTopic);
    if !has(env.language(), Feature::FailsOnInvalidGroup) {
        // As with an invalid filter, it waits forever for settings.
        let started = env.library.simple(&Subscription::of("no group", &topic)).await;
        assert!(matches!(started, Err(Refusal::Hangs)), "{started:?}");
        return;
    }
    for name in ["no group", "group?", "组"] {
        let received = try_receive(env, name, &topic).await;
        if env.language() == Language::Go {
            // Its start fails with the server's text, but without a code.
            let Err(Refusal::Library { text }) = &received else { panic!("{name}: {received:?}") };
            assert!(text.contains("the consumer group has the character"), "{text}");
        } else {
            assert_error(name, Check::GroupName, received, Code::IllegalConsumerGroup);
        }
    }
    let received = try_receive(env, &"g".repeat(121), &topic).await;
    refused_by_either("a group of 121 letters", received, Code::IllegalConsumerGroup);
    let received = try_receive(env, "CID_RMQ_SYS_TRANS", &topic).await;
    refused_by_either("a group of the system", received, Code::IllegalConsumerGroup);
    // The remoting protocol reserves this name, but gRPC does not.
    assert_eq!(try_receive(env, "DEFAULT_CONSUMER", &topic).await, Ok(()));
    let longest = "g".repeat(119);
    let group = format!("{}{}", &env.name()[..1], longest);
    assert_eq!(try_receive(env, &group, &topic).await, Ok(()), "120 letters are fine");
}

async fn try_receive(env: &TestEnv<'_>, group: &str, topic: &str) -> Result<(), Refusal> {
    let consumer = env.library.simple(&Subscription::of(group, topic)).await?;
    let received = consumer.receive(1, INVISIBLE).await.map(drop);
    consumer.close().await.expect("it closes");
    received
}

/// A request does not create the topic.
pub(super) async fn missing_topic_is_reported(env: &TestEnv<'_>) {
    let topic = env.topic("there", MessageType::Normal).await;
    let missing = env.scoped("missing");
    let producer = env.producer(&topic).await;
    let assert_error = |case: &str, result: Result<(), Refusal>| {
        if has(env.language(), Feature::ReportsMissingTopics) {
            refused(case, result, Code::TopicNotFound);
        } else {
            refused_by_library(case, result);
        }
    };
    let sent = producer.send(&Outgoing::to(&missing, "nowhere")).await;
    assert_error("a send to a missing topic", sent.map(drop));
    let wanted = Subscription::of(&env.scoped("missing"), &missing);
    if has(env.language(), Feature::FailsWithoutTopic) {
        let started = env.library.producer(&[&missing], None).await.map(drop);
        fails_without_topic(env, started);
        let started = env.library.producer(&[&topic, &missing], None).await.map(drop);
        if has(env.language(), Feature::FailsWithSomeTopics) {
            fails_without_topic(env, started);
        } else {
            assert_eq!(started, Err(Refusal::Hangs));
        }
        fails_without_topic(env, env.library.simple(&wanted).await.map(drop));
        if has(env.language(), Feature::Push) {
            fails_without_topic(env, env.library.push(&wanted).await.map(drop));
        }
    } else {
        let consumer = env.simple(&wanted).await;
        assert_error(
            "a receive from a missing topic",
            consumer.receive(1, INVISIBLE).await.map(drop),
        );
    }
    if !has(env.language(), Feature::Push) {
        let started = env.library.push(&Subscription::of(&env.scoped("none"), &topic)).await;
        assert_eq!(started.expect_err("there is none"), Refusal::Impossible);
    }
}

fn fails_without_topic(env: &TestEnv<'_>, started: Result<(), Refusal>) {
    match started {
        Err(Refusal::Server { code: Code::TopicNotFound, .. }) => {}
        // Go puts the code into its text.
        Err(Refusal::Library { text })
            if env.language() == Language::Go && text.contains("TOPIC_NOT_FOUND") => {}
        other => panic!("a start without its topic: {other:?}"),
    }
}

pub(super) async fn invisible_durations_have_bounds(env: &TestEnv<'_>) {
    let topic = env.topic("invisible", MessageType::Normal).await;
    let wanted = Subscription::of(&env.scoped("invisible"), &topic).waiting(5_000);
    let consumer = env.simple(&wanted).await;
    let mut wrong = vec![(9_000, "too small"), (43_201_000, "too large")];
    let mut right = vec![10_000, 43_200_000];
    if has(env.language(), Feature::Milliseconds) {
        wrong.extend([(9_999, "too small"), (43_200_001, "too large")]);
        right.push(10_001);
    }
    for (milliseconds, why) in wrong {
        match consumer.receive(1, Duration::from_millis(milliseconds)).await {
            Err(Refusal::Server { code: Code::IllegalInvisibleTime, text }) => {
                let expected = format!("the invisibleTime is {why}");
                assert!(text.contains(&expected), "{milliseconds} ms: {text}");
            }
            other => panic!("{milliseconds} ms is {why}: {other:?}"),
        }
    }
    for milliseconds in right {
        let received = consumer.receive(1, Duration::from_millis(milliseconds)).await;
        assert_eq!(received.expect("it is within bounds").len(), 0);
    }
}

pub(super) async fn receive_batch_size_is_clamped(env: &TestEnv<'_>) {
    let topic = env.topic("bound", MessageType::Normal).await;
    let producer = env.producer(&topic).await;
    send_many(&producer, &topic, 40).await;
    let consumer = env.simple(&Subscription::of(&env.scoped("bound"), &topic)).await;
    let nothing = consumer.receive(0, INVISIBLE).await;
    if checks(env.language(), Check::ZeroBatchSize) {
        refused_by_library("a batch size of 0", nothing);
    } else {
        assert_eq!(nothing.expect("the minimum is one").len(), 1);
    }
    for max in [BATCH + 1, 100_000] {
        let received = consumer.receive(max, INVISIBLE).await.expect("a large number is fine");
        assert!((1..=BATCH as usize).contains(&received.len()), "{} received", received.len());
    }
}

pub(super) async fn empty_poll_waits_for_its_timeout(env: &TestEnv<'_>) {
    let topic = env.topic("empty", MessageType::Normal).await;
    let wanted = Subscription::of(&env.scoped("empty"), &topic);
    let long_poller = env.simple(&wanted.clone().waiting(10_000)).await;
    let start = Instant::now();
    assert_eq!(long_poller.receive(BATCH, INVISIBLE).await.expect("an empty poll").len(), 0);
    let waited = start.elapsed();
    assert!(waited.as_millis() >= 9_900, "it waited {waited:?}");
    tests::assert_timing!(waited.as_millis() < 20_000, "it waited {waited:?}");

    let short_poller = env.simple(&wanted.waiting(0)).await;
    let start = Instant::now();
    let nothing = short_poller.receive(BATCH, INVISIBLE).await;
    tests::assert_timing!(
        start.elapsed() < Duration::from_secs(10),
        "it waited {:?}",
        start.elapsed()
    );
    if has(env.language(), Feature::PollsWithoutWaiting) {
        assert_eq!(nothing.expect("an empty poll").len(), 0);
    } else {
        // Its deadline passes before the server sees it. Any result is fine, but it must return.
        assert_ne!(nothing.map(|messages| messages.len()), Err(Refusal::Hangs));
    }
}
