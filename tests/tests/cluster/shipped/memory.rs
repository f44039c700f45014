//! The memory use of idle servers.

use tests::Cluster;

const MIB: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn idle_processes_are_small() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 4).await;
    cluster.producer("orders").send(100, 8).await;
    cluster.replicas_agree().await;
    for node in &cluster.nodes {
        let resident = node.memory().expect("it runs") / MIB;
        eprintln!("{node:?}: {resident} MiB resident");
        assert!(resident <= 44, "{node:?} takes {resident} MiB");
    }
    let resident = cluster.nameservers[0].memory().expect("it runs") / MIB;
    eprintln!("NameServer: {resident} MiB resident");
    assert!(resident <= 24, "the NameServer takes {resident} MiB");
    cluster.finish().await;
}
