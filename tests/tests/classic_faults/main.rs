//! Apache's classic Java client, with default settings, while servers fail. Every test checks that
//! no acknowledged message is lost, no queue has two orderly holders and no committed offset goes
//! back. Gaps are printed, not asserted. `make test-clients` runs these tests.

#![allow(clippy::tests_outside_test_module, reason = "an integration test is one")]
#![allow(clippy::print_stderr, reason = "tests print their measurements")]

mod load;
mod probe;
mod run;

use std::net::SocketAddr;
use std::time::Duration;

use proto::remoting::Frame;
use serde_json::Value;
use tests::address::Host;
use tests::classic::Connection;
use tests::cluster::{CATCH_UP, ClusterBuilder, ELECTION};
use tests::node::Node;
use tests::process::Process;
use tests::{Cluster, binaries, eventually, mqadmin};

use crate::load::PRODUCERS;
use crate::run::Run;

/// How often a test repeats its fault.
const ROUNDS: usize = 5;
/// Clients refresh their routes every 30 s.
const ROUTE_REFRESH: Duration = Duration::from_secs(31);

/// One NameServer for the probe and one for the clients.
fn three_replicas() -> ClusterBuilder {
    Cluster::of(3).nameservers(2)
}

async fn until_ready(node: &Node) {
    eventually("the replica is ready", CATCH_UP, async || {
        node.is_ready().await.then_some(()).ok_or_else(|| format!("{node:?} is not"))
    })
    .await;
}

async fn transfer_leadership(cluster: &Cluster, to: &Node) {
    let endpoint = cluster.nameservers[0].address.to_string();
    let command = format!("transferLeader -b {} -i {}", cluster.broker_name, to.id);
    eventually("leadership moves", ELECTION, async || {
        if cluster.leader().await.0.id == to.id {
            return Ok(());
        }
        Err(mqadmin::run(cluster, &endpoint, &command, mqadmin::SOON).await.1)
    })
    .await;
}

/// Each time, the leader stays dead until all clients work again.
async fn kill_leaders(cluster: &Cluster, run: &mut Run) {
    for _ in 0..ROUNDS {
        let before = run.mark();
        let (leader, _) = cluster.leader().await;
        leader.kill();
        run.resumes(&before).await;
        leader.start();
        until_ready(&leader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_name_server_or_follower_fails_no_send() {
    let cluster = three_replicas().nameservers(3).start().await;
    let mut run = Run::start(&cluster).await;
    let before = run.mark();
    cluster.nameservers[1].kill();
    cluster.followers().await[0].kill();
    tokio::time::sleep(ROUTE_REFRESH).await;
    run.resumes(&before).await;
    run.finish("one of two NameServers and a follower are killed", &PRODUCERS).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_of_leadership_fails_no_send() {
    let cluster = three_replicas().start().await;
    let mut run = Run::start(&cluster).await;
    for round in 0..ROUNDS {
        let before = run.mark();
        transfer_leadership(&cluster, &cluster.followers().await[round % 2]).await;
        run.resumes(&before).await;
    }
    run.finish("leadership moves", &PRODUCERS).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_resume_at_a_restarted_leader_without_a_route_refresh() {
    let cluster = three_replicas().start().await;
    let (leader, _) = cluster.leader().await;
    let mut run = Run::start(&cluster).await;
    // Clients keep the routes that they have.
    cluster.nameservers[1].kill();
    for _ in 0..ROUNDS {
        transfer_leadership(&cluster, &leader).await;
        let before = run.mark();
        leader.restart();
        run.resumes(&before).await;
    }
    run.finish("the leader is killed and restarted at once", &[]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_leader_fails_no_send_through_an_access_point() {
    let cluster = three_replicas().start().await;
    let access_point = &cluster.nameservers[1];
    access_point.process().set_extra(vec!["--set=remoting.route=access-point".into()]);
    access_point.restart();
    let mut run = Run::start(&cluster).await;
    kill_leaders(&cluster, &mut run).await;
    run.finish("the leader stays dead, remoting.route = access-point", &PRODUCERS).await;
    cluster.finish().await;
}

/// Debian's HAProxy with the shipped configuration.
fn start_haproxy(cluster: &Cluster, bind: SocketAddr, preferring: &[SocketAddr]) -> Process {
    let file = binaries::repository().join("deploy/haproxy.cfg");
    let arguments = vec!["-db".into(), "-f".into(), file.into()];
    let log = cluster.scratch.path().join("haproxy.log");
    let mut haproxy = Process::new("haproxy".into(), "/usr/sbin/haproxy".into(), arguments, log);
    let mut environment = vec!["env".to_owned(), format!("BIND={bind}")];
    for (node, bind) in cluster.nodes.iter().zip(preferring) {
        let Node { id, addresses, .. } = &**node;
        environment.push(format!("BIND_MQ{id}={bind}"));
        environment.push(format!("MQ{id}={}", addresses.client));
        environment.push(format!("MQ{id}_METRICS_PORT={}", addresses.metrics.port()));
    }
    haproxy.set_prefix(environment);
    haproxy.start();
    haproxy
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_resume_behind_haproxy_without_a_route_refresh() {
    let host = Host::reserve();
    let balancer = host.free_port();
    let preferring = [(); 3].map(|()| host.free_port());
    let cluster = three_replicas().set("remoting.advertise", &balancer.to_string()).lay_out().await;
    for (node, address) in cluster.nodes.iter().zip(preferring) {
        node.process().set_extra(vec![format!("--set=remoting.leader_advertise={address}").into()]);
    }
    cluster.heal();
    let _haproxy = start_haproxy(&cluster, balancer, &preferring);
    eventually("HAProxy listens", ELECTION, async || {
        tokio::net::TcpStream::connect(balancer).await.map_err(|error| error.to_string())
    })
    .await;
    let mut run = Run::start(&cluster).await;
    let leader = cluster.leader().await.0;
    let leaders_port = preferring[cluster.nodes.iter().position(|it| it.id == leader.id).unwrap()];
    let brokers = Connection::open(cluster.nameservers[1].address).await.ok(Frame::new(106)).await;
    let brokers: Value = serde_json::from_slice(&brokers.body).expect("JSON");
    assert_eq!(
        brokers["brokerAddrTable"]["broker-a"]["brokerAddrs"]["0"],
        leaders_port.to_string()
    );
    // Clients keep the routes that they have.
    cluster.nameservers[1].kill();
    kill_leaders(&cluster, &mut run).await;
    run.finish("the leader stays dead, behind HAProxy", &[]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sends_go_to_another_group_until_the_route_names_the_new_leader() {
    let cluster = three_replicas().groups(2).start().await;
    let mut run = Run::start(&cluster).await;
    let before = run.mark();
    cluster.leader().await.0.kill();
    run.progress(&PRODUCERS, &cluster.groups[1].name).await;
    run.resumes(&before).await;
    run.finish("the leader stays dead, with neither; gaps of its group", &["sync"]).await;
    cluster.finish().await;
}
