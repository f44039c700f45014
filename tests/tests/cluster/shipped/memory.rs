//! The memory use of idle servers.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, fadvise};
use tests::Cluster;
use tests::binaries::program;
use tests::scratch::Scratch;

const MIB: u64 = 1 << 20;
/// A leader takes 42 to 45 MiB, which varies from run to run.
const MAX_RESIDENT_MIB: u64 = 47;

/// A copy of a program that is not in the page cache, as after a boot. A fault also maps the cached
/// pages around it, so the way that the build wrote the file would change the result by 6 MiB.
fn uncached(name: &str, directory: &Path) -> PathBuf {
    let path = directory.join(name);
    fs::copy(program(name), &path).unwrap();
    let file = File::open(&path).unwrap();
    file.sync_all().unwrap();
    fadvise(&file, 0, None, Advice::DontNeed).unwrap();
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_processes_are_small() {
    let scratch = Scratch::new();
    let broker = uncached("broker", scratch.path());
    let name_server = uncached("namesrv", scratch.path());

    let cluster = Cluster::of(3).lay_out().await;
    cluster.nodes.iter().for_each(|node| node.process().set_program(broker.clone()));
    cluster.nameservers[0].process().set_program(name_server);
    cluster.heal();
    cluster.leader().await;
    cluster.topic("orders", 4).await;
    cluster.producer("orders").send(100, 8).await;
    cluster.replicas_agree().await;

    for node in &cluster.nodes {
        let resident = node.memory().expect("it runs") / MIB;
        eprintln!("{node:?}: {resident} MiB resident");
        assert!(resident <= MAX_RESIDENT_MIB, "{node:?} takes {resident} MiB");
    }

    let resident = cluster.nameservers[0].memory().expect("it runs") / MIB;
    eprintln!("NameServer: {resident} MiB resident");
    assert!(resident <= 24, "the NameServer takes {resident} MiB");
    cluster.finish().await;
}
