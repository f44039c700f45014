//! The steps that write a fixture: commands of the released mqadmin, and sends.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use jepsen::client::message::timestamp;
use proto::clock::wall_now;
use proto::remoting::Frame;
use proto::v2::{self, MessageType};
use serde_json::Value;
use tests::cluster::CATCH_UP;
use tests::process::run_to_end;
use tests::producer::normal_message;
use tests::rpc::DEADLINE;
use tests::{Cluster, eventually};

use crate::check::level_5::connect;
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
    try_admin(cluster, line).await.unwrap_or_else(|output| panic!("{line}: {output}"))
}

/// The JSON output of a command, or all its output if it fails.
pub(crate) async fn try_admin(cluster: &Cluster, line: &str) -> Result<Value, String> {
    try_admin_at(cluster, cluster.nodes[0].addresses.client, line).await
}

/// The same through another access point.
pub(crate) async fn try_admin_at(
    cluster: &Cluster,
    access_point: SocketAddr,
    line: &str,
) -> Result<Value, String> {
    let line = format!("{line} --json -n {access_point}");
    let arguments: Vec<&str> = line.split(' ').collect();
    let (status, output) =
        run_to_end(&released(LATEST, "bin/mqadmin"), &arguments, cluster.scratch.path(), CATCH_UP)
            .await;
    if !status.success() {
        return Err(output);
    }

    // The output includes standard error.
    let json: String = output.lines().skip_while(|line| line.starts_with("warning: ")).collect();
    serde_json::from_str(&json).map_err(|error| format!("{error}: {output}"))
}

/// The files in a directory and below it.
pub(crate) fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

pub(crate) fn message(topic: &str, kind: MessageType, body: &'static str) -> v2::Message {
    let number = jepsen::Message::new(1, crc32fast::hash(body.as_bytes()));
    let mut message = normal_message(topic, number, body.into());
    message.user_properties.insert("region".into(), "eu".into());
    let system = message.system_properties.as_mut().expect("system properties");
    system.message_type = kind.into();
    system.tag = Some("red".into());
    system.keys = vec![body.into()];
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

/// Commits an offset of queue 0 as a classic consumer. After a restore, that needs a pull first.
pub(crate) async fn classic_commit(cluster: &Cluster, group: &str, topic: &str, offset: u64) {
    let request = |code| {
        Frame::new(code).with("consumerGroup", group).with("topic", topic).with("queueId", 0)
    };
    let mut connection = connect(cluster).await;
    let pull = request(11).with("queueOffset", 0).with("maxMsgNums", 32).with("sysFlag", 4);
    connection.ok(pull).await;
    connection.ok(request(15).with("commitOffset", offset)).await;
}

pub(crate) async fn wait_for(cluster: &Cluster, line: &str, text: &str) {
    eventually(line, CATCH_UP, async || {
        let output = admin(cluster, line).await.to_string();
        if output.contains(text) { Ok(()) } else { Err(output) }
    })
    .await;
}
