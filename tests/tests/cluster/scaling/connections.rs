//! The connection limit of a NameServer.

use tests::cluster::CATCH_UP;
use tests::{Cluster, eventually};
use tokio::net::TcpStream;

#[tokio::test(flavor = "multi_thread")]
async fn a_nameserver_applies_its_connection_limit() {
    let cluster = Cluster::of(1).start().await;
    let nameserver = &cluster.nameservers[0];
    nameserver.process().set_extra(vec!["--set=limits.connections=20".into()]);
    nameserver.restart();
    let mut idle = Vec::new();
    for _ in 0..40 {
        let connect =
            async || TcpStream::connect(nameserver.address).await.map_err(|e| e.to_string());
        idle.push(eventually("the port is open", CATCH_UP, connect).await);
    }
    eventually("the limit is reached", CATCH_UP, async || {
        let log = nameserver.process().log();
        log.contains("the port's limit is reached").then_some(()).ok_or(log)
    })
    .await;
    drop(idle);
    cluster.finish().await;
}
