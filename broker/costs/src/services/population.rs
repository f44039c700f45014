//! Gives a running broker its tenants: their replicated state, their clients and their traffic.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use proto::admin::{Deduplication, GroupOptions, KeyPlacement, TopicKeys};
use proto::{classic, session, v2};

use super::metered::TIMEOUT;
use crate::machine::apply::script::{config, message, pick, pop};
use crate::machine::{
    Append, Command, Count, DedupKey, PlacedSend, Pop, PutGroupOptions, PutTopicSpec, QueueCounts,
    Route, RouteKeys, Sends, Series, writable_hosts,
};
use crate::operations::Broker;
use crate::tenant;

/// The tenants whose commands are proposed together.
const BATCH: usize = 32;
/// The clients count as seen until long after the test.
const CLIENT_LIFETIME: Duration = Duration::from_hours(1);

/// The name of a tenant's second topic and consumer group. They use no lite topics.
pub(super) fn plain_name(tenant: &str) -> String {
    format!("{tenant}-plain")
}

/// Returns the names of the tenants.
pub(super) async fn add(broker: &Broker, numbers: Range<u32>) -> Vec<String> {
    let numbers = Vec::from_iter(numbers);
    for batch in numbers.chunks(BATCH) {
        let mut commands = Vec::new();
        for &number in batch {
            commands.extend(tenant::commands(number));
            commands.extend(plain_commands(&plain_name(&tenant::name(number))));
        }

        // A command takes its place in the log when it is first polled.
        let deadline = Instant::now() + TIMEOUT;
        let proposals = commands.iter().map(|command| broker.replica.propose(command, deadline));
        for (command, result) in commands.iter().zip(join_all(proposals).await) {
            assert!(result.is_ok(), "{command:?}: {result:?}");
        }
    }

    for &number in &numbers {
        let name = plain_name(&tenant::name(number));
        connect_clients(broker, &name, number);

        let sent = Series::Sent(name.parse().unwrap());
        let delivered = Series::Delivered(name.parse().unwrap(), name.parse().unwrap());
        broker.replica.metrics.rates().add([sent, delivered], Count::ONE);
    }
    numbers.into_iter().map(tenant::name).collect()
}

/// A topic with deduplication, whose first message a push consumer holds.
fn plain_commands(name: &str) -> Vec<Command> {
    let deduplication = Deduplication {
        key: "keys".to_owned(),
        window_ms: 3_600_000,
        max_keys: 1000,
        ..Default::default()
    };

    let config = config(2, 1);
    let keys = TopicKeys {
        deduplication: Some(deduplication),
        placement: KeyPlacement::initial(writable_hosts(&config)),
    };

    let broker = config.placement[0].0.clone();
    let route = Route {
        counts: QueueCounts { read: 2, write: 2, permission: config.permission },
        config,
        options: None,
        other_hosts: Bytes::new(),
        keys: Some(RouteKeys { broker, encoded: keys.encode_to_vec().into() }),
    };
    let spec = PutTopicSpec {
        topic: name.parse().unwrap(),
        create_only: true,
        is_copy: false,
        route: Some(route),
        retention: None,
        attributes: None,
    };

    let options = GroupOptions {
        group: name.to_owned(),
        notify_disabled: true,
        version: 1,
        ..Default::default()
    };
    let options = options.encode_to_vec().into();

    let mut message = message("");
    message.bytes = tenant::encoded_message(name);
    let first_message = pick(0, 0..1, &[0]);
    let append =
        Append { topic: spec.topic.clone(), queue: first_message.queue, messages: vec![message] };
    let key = DedupKey { key: 1, body_checksum: 0, message_id: name.to_owned().into() };
    let send = PlacedSend { topic_version: 1, keys: vec![key], send: Sends::Append(append) };

    let pop = Pop {
        group: name.parse().unwrap(),
        topic: spec.topic.clone(),
        auto_renew: true,
        ..pop(name, vec![first_message])
    };

    vec![
        Command::PutTopicSpec(Box::new(spec)),
        Command::PutGroupOptions(PutGroupOptions { group: pop.group.clone(), options }),
        Command::PlacedSend(Box::new(send)),
        Command::Pop(pop),
    ]
}

/// One consumer of each protocol. The classic one is a producer too.
fn connect_clients(broker: &Broker, name: &str, number: u32) {
    let seen = Instant::now() + CLIENT_LIFETIME;
    let resource = || Some(v2::Resource { name: name.to_owned(), ..Default::default() });

    let subscription = v2::Subscription {
        group: resource(),
        subscriptions: vec![v2::SubscriptionEntry { topic: resource(), expression: None }],
        ..Default::default()
    };
    let settings = v2::Settings {
        client_type: Some(v2::ClientType::PushConsumer.into()),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    };
    let client = session::Client {
        client_id: name.to_owned(),
        settings: Some(settings),
        ..Default::default()
    };
    broker.clients.registry().announce(&client, seen);

    let consumer = classic::Consumer {
        group: name.to_owned(),
        subscriptions: vec![classic::Subscription { topic: name.to_owned(), ..Default::default() }],
        ..Default::default()
    };
    let client = classic::Client {
        client_id: format!("classic-{name}"),
        producer_groups: vec![name.to_owned()],
        consumers: vec![consumer],
        ..Default::default()
    };
    let announce = classic::Announce {
        boot_id: number.into(),
        complete: true,
        clients: vec![client],
        ..Default::default()
    };
    broker.clients.classic.announce(announce, usize::MAX, seen);
}
