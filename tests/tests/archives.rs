//! The release archives on other systems than this one. `make test-dist` and `make test-arm64` each
//! run one module, and the fixtures of `cluster/fixture`, with `MQTEST_BIN_DIR` set to the scripts of
//! `.ci/emulate`.

mod old_linux {
    use std::fs;
    use std::os::unix::fs::MetadataExt;
    use std::path::PathBuf;

    use tests::cluster::CATCH_UP;
    use tests::official_load::Load;
    use tests::{Cluster, eventually};

    fn proc_path(cluster: &Cluster, name: &str) -> PathBuf {
        let pid = cluster.nodes[0].process().pid().expect("the broker runs");
        PathBuf::from(format!("/proc/{pid}/{name}"))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn three_replicas_lose_nothing_when_their_leader_is_killed() {
        let cluster = Cluster::of(3).start().await;
        cluster.topic("orders", 4).await;
        let mut load = Load::on(&cluster, "orders").await;
        load.goes_on(200).await;

        let maps = fs::read_to_string(proc_path(&cluster, "maps")).unwrap();
        let libraries: Vec<_> = maps.lines().filter(|line| line.contains(".so")).collect();
        assert!(libraries.iter().any(|line| line.ends_with("/libc-2.17.so")), "{maps}");
        assert!(libraries.iter().all(|line| line.ends_with("-2.17.so")), "{maps}");

        load.ends_without_the_leader(cluster).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_broker_reserves_space_for_snapshots() {
        let cluster = Cluster::of(1).start().await;

        eventually("the broker holds a file without a name", CATCH_UP, async || {
            let descriptors = fs::read_dir(proc_path(&cluster, "fd")).unwrap().flatten();
            let unnamed = descriptors
                .filter_map(|descriptor| fs::metadata(descriptor.path()).ok())
                .find(|file| file.is_file() && file.nlink() == 0 && file.blocks() > 0);
            unnamed.map(drop).ok_or_else(|| "there is none".to_owned())
        })
        .await;
    }
}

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
