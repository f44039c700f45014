//! Nodes whose log syncs are slow, which strace makes them.

use std::process::{Child, Command};
use std::time::Duration;

use tests::cluster::CATCH_UP;
use tests::node::Node;
use tests::status::Role;
use tests::{Cluster, eventually};

use super::send;

/// Delays each sync of a running node's log thread, until dropped.
struct SlowSyncs(Child);

impl SlowSyncs {
    fn of(node: &Node, delay: Duration) -> Self {
        let pid = node.process().pid().expect("it runs");
        let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("its threads");
        let mut threads = threads.map(|thread| thread.expect("a thread"));
        let log = threads.find(|thread| {
            let name = std::fs::read_to_string(thread.path().join("comm"));
            name.is_ok_and(|name| name.trim() == "log-io")
        });
        let mut strace = Command::new("strace");
        strace.args(["-qq", "-o", "/dev/null", "-e", "trace=fdatasync", "-e"]);
        strace.arg(format!("inject=fdatasync:delay_exit={}", delay.as_micros()));
        strace.arg("-p").arg(log.expect("the log's thread").file_name());
        Self(strace.spawn().expect("strace runs"))
    }
}

impl Drop for SlowSyncs {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root to attach strace"]
async fn a_leader_with_a_slow_or_hung_disk_transfers_leadership() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    for delay in [Duration::from_secs(2), Duration::from_mins(10)] {
        let (slow, before) = cluster.leader().await;
        let syncs = SlowSyncs::of(&slow, delay);
        let producer = cluster.producer("orders");
        let load = async {
            while producer.send(4, 4).await > 0 {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let stepped_down = eventually("it leads no more", CATCH_UP, async || {
            let status = slow.status().await.map_err(|error| error.to_string())?;
            if status.role == Role::Leader { Err(status.to_string()) } else { Ok(()) }
        });
        tokio::select! {
            () = stepped_down => {}
            () = load => panic!("no send succeeds"),
        }
        assert_ne!(cluster.leader_after(before.term).await.0.id, slow.id);
        slow.says(0, "are slow; transferring leadership").await;
        assert_eq!(cluster.producer("orders").send(4, 4).await, 4);
        drop(syncs);
        cluster.replicas_agree().await;
    }
    // The cancelled sends are not in the history, so only the replicas are compared.
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restarted_follower_is_not_ready_until_it_has_caught_up() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 1).await;
    let follower = cluster.followers().await.remove(0);
    follower.stop().await;
    // Far more bytes than the promotion limit, in far fewer entries.
    let producer = cluster.producer("orders").with_bodies_of(1 << 20);
    for _ in 0..12 {
        send(&cluster, &producer, 4, |_| {}).await;
    }
    let (_, leader) = cluster.leader().await;
    let strace = "strace -D -f -qq --seccomp-bpf -o /dev/null -e trace=fdatasync \
        -e inject=fdatasync:delay_exit=100000";
    follower.process().set_prefix(strace.split(' ').map(str::to_owned).collect());
    follower.start();
    eventually("the follower is ready", CATCH_UP, async || {
        follower.is_ready().await.then_some(()).ok_or_else(|| follower.process().tail())
    })
    .await;
    let status = follower.status().await.expect("it runs");
    assert!(status.applied >= leader.committed, "ready at {status}, behind {leader}");
    cluster.finish().await;
}
