//! A gRPC consumer behind Apache's proxy, which RocketMQ's brokers do not list.

use std::time::Duration;

use proto::{remoting::Frame, v2};
use serde_json::json;
use tests::{
    eventually,
    process::Process,
    rocketmq::PROXY,
    rpc::{Rpc, duration, resource},
};

use crate::{
    apache::{Apache, NAME_SERVERS, TIMEOUT},
    requests::{at, commit, expect, send},
    site::Site,
};

const TOPIC: &str = "popped";
const GROUP: &str = "billing";

/// Receives this many messages from a broker, and leaves them invisible for the rest of the test.
async fn receive(rpc: &Rpc, broker: &str, count: usize) -> Vec<v2::AckMessageEntry> {
    let mut entries = Vec::new();
    eventually("the messages arrive", TIMEOUT, async || {
        let route = rpc.query_route(TOPIC).await.map_err(|error| error.to_string())?;
        let request = v2::ReceiveMessageRequest {
            group: Some(resource(GROUP)),
            message_queue: route.into_iter().find(|it| it.broker.as_ref().unwrap().name == broker),
            filter_expression: Some(v2::FilterExpression {
                r#type: v2::FilterType::Tag.into(),
                expression: "*".into(),
            }),
            batch_size: 32,
            invisible_duration: Some(duration(Duration::from_secs(3600))),
            ..Default::default()
        };
        for message in
            rpc.receive(request, Duration::from_secs(5)).await.map_err(|error| error.to_string())?
        {
            let system = message.system_properties.unwrap();
            entries.push(v2::AckMessageEntry {
                message_id: system.message_id,
                receipt_handle: system.receipt_handle.unwrap(),
                ..Default::default()
            });
        }
        if entries.len() == count { Ok(()) } else { Err(format!("{} of {count}", entries.len())) }
    })
    .await;
    entries
}

pub(crate) async fn start(apache: &Apache) -> Process {
    let config = json!({
        "rocketMQClusterName": "DefaultCluster", "namesrvAddr": NAME_SERVERS.join(";"),
        "localServeAddr": "127.0.0.1", "remotingAccessAddr": "127.0.0.1",
    });
    apache.home.write("proxy.json", &config.to_string());
    let line = "proxy.ProxyStartup -pm cluster -pc proxy.json";
    apache.home.server("proxy", line, "startup successfully").await
}

pub(crate) async fn unacknowledged_messages(site: &Site) {
    let proxied = Rpc::new(PROXY.parse().unwrap());
    let subscription = v2::Subscription { group: Some(resource(GROUP)), ..Default::default() };
    let settings = v2::Settings {
        client_type: Some(v2::ClientType::SimpleConsumer.into()),
        pub_sub: Some(v2::settings::PubSub::Subscription(subscription)),
        ..Default::default()
    };
    let _session = eventually("the proxy responds", TIMEOUT, async || {
        proxied.telemetry(settings.clone()).await.map_err(|error| error.to_string())
    })
    .await;
    let message = |nth: u32| -> Frame { send(TOPIC, &format!("UNIQ_KEY={nth:032};")) };
    commit("old-a", TOPIC, 0).await;
    for nth in 0..20 {
        at("old-a", message(nth)).await.unwrap();
    }
    let mut entries = receive(&proxied, "old-a", 20).await;

    let finish = "finish -t popped --ordered false --ignoreCheck --routeRefresh 1 --wait 20";
    let output = site.move_topic(finish, 1).await;
    assert!(output.contains("20 unacknowledged messages on old-a for group billing"), "{output}");
    expect(site, "check -t popped", 1, &["billing pops or uses Apache's proxy"]).await;

    let last = entries.pop().unwrap();
    proxied.ack(GROUP, TOPIC, entries).await.unwrap();
    site.await_status(TOPIC, " 1 unacknowledged messages").await;
    proxied.change_invisible_duration(GROUP, TOPIC, last, Duration::from_secs(10)).await.unwrap();
    site.await_status(TOPIC, "1 retries on old-a for group billing").await;
    proxied.ack(GROUP, TOPIC, receive(&proxied, "old-a", 1).await).await.unwrap();

    expect(site, "finish -t popped", 1, &["billing is not known to read from broker-a"]).await;
    at("broker-a", message(20)).await.unwrap();
    let direct = Rpc::new(site.cluster.nameservers[0].address);
    direct.ack(GROUP, TOPIC, receive(&direct, "broker-a", 1).await).await.unwrap();
    expect(site, "finish -t popped", 0, &["finished"]).await;
}
