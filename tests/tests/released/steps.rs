//! The steps that write a fixture: commands of the released mqadmin, and sends.

use std::path::PathBuf;

use jepsen::client::message::timestamp;
use proto::clock::wall_now;
use proto::v2::{self, MessageType};
use serde_json::Value;
use tests::cluster::CATCH_UP;
use tests::process::run_to_end;
use tests::producer::normal_message;
use tests::rpc::DEADLINE;
use tests::{Cluster, eventually};

use crate::check::{CLIENT_ID, HOUR};

/// The newest released commit.
pub(crate) const LATEST: &str = "latest";

/// A path in the directory that `.ci/released` builds for a released commit.
pub(crate) fn released(commit: &str, path: &str) -> PathBuf {
    let all = PathBuf::from(std::env::var_os("MQTEST_RELEASED").expect("run `make test-long`"));
    all.join(commit).join(path)
}

/// The JSON output of a command that must succeed.
pub(crate) async fn admin(cluster: &Cluster, line: &str) -> Value {
    let line = format!("{line} --json -n {}", cluster.nodes[0].addresses.client);
    let arguments: Vec<&str> = line.split(' ').collect();
    let (status, output) =
        run_to_end(&released(LATEST, "bin/mqadmin"), &arguments, cluster.scratch.path(), CATCH_UP)
            .await;
    assert!(status.success(), "{line}: {output}");
    serde_json::from_str(&output).unwrap_or_else(|error| panic!("{line}: {error}: {output}"))
}

pub(crate) fn message(topic: &str, kind: MessageType, body: &'static str) -> v2::Message {
    let number = jepsen::Message::new(1, crc32fast::hash(body.as_bytes()));
    let mut message = normal_message(topic, number, body.into());
    message.user_properties.insert("region".into(), "eu".into());
    let system = message.system_properties.as_mut().expect("system properties");
    system.message_type = kind.into();
    (system.tag, system.keys) = (Some("red".into()), vec![body.into()]);
    match kind {
        MessageType::Fifo => system.message_group = Some(body[..1].into()),
        MessageType::Delay => system.delivery_timestamp = Some(timestamp(wall_now().plus(HOUR).0)),
        _ => {}
    }
    message
}

pub(crate) async fn send(cluster: &Cluster, message: v2::Message) -> v2::SendResultEntry {
    cluster.nodes[0]
        .rpc()
        .beside(CLIENT_ID)
        .send(&[message], DEADLINE)
        .await
        .expect("a send")
        .remove(0)
}

pub(crate) async fn wait_for(cluster: &Cluster, line: &str, text: &str) {
    eventually(line, CATCH_UP, async || {
        let output = admin(cluster, line).await.to_string();
        if output.contains(text) { Ok(()) } else { Err(output) }
    })
    .await;
}
