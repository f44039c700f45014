//! Monitoring of classic clients, and administration with Apache's tools.

use proto::remoting::Frame;
use tests::classic::Connection;
use tests::cluster::ELECTION;
use tests::{Cluster, eventually};

use super::{GROUP, TOPIC, body, heartbeat, open_served};

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_classic_clients_and_tools_change_live_settings() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic(TOPIC, 1).await;
    let name_server = &cluster.nameservers[0];
    let broker = &cluster.nodes[0];
    let counted = async |expected: f64| {
        eventually("the clients are counted", ELECTION, async || {
            let at_broker = broker.metric("raftmq_clients").await.ok();
            let found = [at_broker, name_server.metric("raftmq_namesrv_clients").await.ok()];
            if found == [Some(expected); 2] { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await;
    };
    let mut client = open_served(name_server.address).await;
    client.ok(heartbeat("c")).await;
    counted(1.0).await;
    let groups = body(&client.ok(Frame::new(300).with("topic", TOPIC)).await);
    assert_eq!(groups["groupList"][0], GROUP, "a member counts before its first commit");
    drop(client);
    counted(0.0).await;

    let mut tool = Connection::open(broker.addresses.client).await;
    for refused in ["flushDiskType=ASYNC_FLUSH\n", "", "log.retention_time=1h\nlog.disk_high=80\n"]
    {
        assert_ne!(tool.call(Frame::new(25).with_body(refused)).await.code, 0, "{refused}");
    }
    tool.ok(Frame::new(25).with_body("log.retention_time=5h\n")).await;
    eventually("the setting is in force", ELECTION, async || {
        let config = String::from_utf8_lossy(&tool.ok(Frame::new(26)).await.body).into_owned();
        let line = config.lines().find(|line| line.starts_with("log.retention_time="));
        if line.is_some_and(|line| line.contains("5h")) { Ok(()) } else { Err(config) }
    })
    .await;
    cluster.finish().await;
}
