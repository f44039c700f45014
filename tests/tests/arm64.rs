//! The ARM64 archive under an emulator. `make test-arm64` runs this, and the fixtures of
//! `cluster/fixture`, with `MQTEST_BIN_DIR` set to scripts that start the emulated binaries.

mod architectures {
    use std::path::PathBuf;

    use tests::Cluster;
    use tests::cluster::CATCH_UP;
    use tests::official_load::Load;
    use tests::{eventually, mqadmin};

    /// The broker for this machine's own architecture.
    fn native_broker() -> PathBuf {
        let directory = std::env::var_os("MQTEST_NATIVE_DIR").expect("make test-arm64 sets it");
        PathBuf::from(directory).join("broker")
    }

    async fn until_it_succeeds(cluster: &Cluster, line: &str) {
        let endpoint = cluster.nameservers[0].address.to_string();

        eventually(line, CATCH_UP, async || {
            let (status, output) = mqadmin::run(cluster, &endpoint, line, mqadmin::TIMEOUT).await;
            if status == 0 { Ok(()) } else { Err(output) }
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn three_replicas_lose_nothing_when_their_leader_is_killed() {
        let cluster = Cluster::of(3).start().await;
        cluster.topic("orders", 4).await;
        let mut load = Load::on(&cluster, "orders").await;
        load.goes_on(200).await;

        load.ends_without_the_leader(cluster).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn mixed_replicas_have_equal_digests() {
        let cluster = Cluster::of(3).lay_out().await;
        cluster.nodes[0].process().set_program(native_broker());
        cluster.heal();
        cluster.topic("orders", 4).await;
        let mut load = Load::on(&cluster, "orders").await;

        // Each architecture leads the other.
        for id in [1, 2] {
            until_it_succeeds(&cluster, &format!("transferLeader -b broker-a -i {id}")).await;
            load.goes_on(200).await;
            until_it_succeeds(&cluster, "verifyReplicas").await;
        }

        // The native broker opens a directory that an emulated one wrote.
        let moved = &cluster.nodes[2];
        moved.kill();
        moved.process().set_program(native_broker());
        moved.start();
        load.goes_on(200).await;
        until_it_succeeds(&cluster, "verifyReplicas").await;
        load.ends(cluster).await;
    }
}
