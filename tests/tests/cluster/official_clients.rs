//! Unmodified official clients against a real cluster.
//!
//! Each library sends and receives, through every kind of access point and across leader kills.
//! Filters and retries are in `conformance`.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use jepsen::{History, Verdict};
use tests::cluster::{BROKERS, ELECTION, NAMESERVERS};
use tests::official::{LANGUAGES, Language, Official};
use tests::port_mapping::PortMapping;
use tests::tls::certificate_of;
use tests::{Cluster, eventually};

/// The interval between checks of the history.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time for a client to handle a hundred messages on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(90);
/// More than one receive call returns.
const COUNT: usize = 40;

/// Starts the clients of one test, with its access point and scratch directory.
struct Launcher<'a> {
    cluster: &'a Cluster,
    access_point: String,
    environment: Vec<(String, String)>,
    names: Option<PathBuf>,
    tls: bool,
}

impl<'a> Launcher<'a> {
    fn at(cluster: &'a Cluster, access_point: &impl ToString) -> Self {
        let access_point = access_point.to_string();
        Self { cluster, access_point, environment: Vec::new(), names: None, tls: false }
    }

    fn start(&self, language: Language, mode: &str, options: &[(&str, &str)]) -> Official {
        let mut all = vec![("endpoints", self.access_point.as_str())];
        if self.tls {
            all.push(("tls", "true"));
        }
        all.extend(options);
        let environment: Vec<(&str, &str)> =
            self.environment.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        let directory = self.cluster.scratch.path();
        let names = self.names.as_deref();
        Official::start(language, mode, directory, &all, &environment, names)
    }

    /// Sends `COUNT` messages, all of which must be acknowledged.
    async fn produces(&self, language: Language, topic: &str, prefix: &str) -> Official {
        let count = COUNT.to_string();
        let options = [("topic", topic), ("prefix", prefix), ("tag", "t"), ("count", &count)];
        let mut producer = self.start(language, "produce", &options);
        producer.done(TIMEOUT).await;
        let failed = producer.of("failed");
        assert!(failed.is_empty(), "{}: {failed:?}", language.name());
        assert_eq!(producer.of("sent").len(), COUNT);
        producer
    }

    async fn receives(
        &self,
        language: Language,
        mode: &str,
        topic: &str,
        group: &str,
        count: usize,
    ) -> Official {
        let count = count.to_string();
        let seconds = TIMEOUT.as_secs().to_string();
        let options =
            [("topic", topic), ("group", group), ("count", &count), ("seconds", &seconds)];
        let mut consumer = self.start(language, mode, &options);
        consumer.done(TIMEOUT + Duration::from_secs(40)).await;
        consumer
    }
}

fn check_history(clients: &[(&Official, &str)], senders: &[&str], groups: &[&str]) -> Verdict {
    let mut history = History::default();
    for (client, group) in clients {
        client.enter(&mut history, group, senders);
    }
    jepsen::check(&history, groups)
}

/// Every library's consumers receive the messages of every library's producer.
#[tokio::test(flavor = "multi_thread")]
async fn every_client_sends_and_receives() {
    let cluster = Cluster::of(1).nameservers(2).start().await;
    cluster.topic("orders", 4).await;
    let launcher = Launcher::at(&cluster, &cluster.nameservers[0].address);
    let names = LANGUAGES.map(Language::name);
    let mut clients = Vec::new();
    for language in LANGUAGES {
        clients.push((launcher.produces(language, "orders", language.name()).await, String::new()));
    }
    let all = COUNT * LANGUAGES.len();
    for language in LANGUAGES {
        let group = format!("{}-simple", language.name());
        clients.push((launcher.receives(language, "simple", "orders", &group, all).await, group));
        if language.has_push_consumer() {
            let group = format!("{}-push", language.name());
            clients.push((launcher.receives(language, "push", "orders", &group, all).await, group));
        }
    }
    let groups: Vec<&str> =
        clients.iter().map(|(_, g)| g.as_str()).filter(|g| !g.is_empty()).collect();
    let clients: Vec<_> = clients.iter().map(|(c, g)| (c, g.as_str())).collect();
    let verdict = check_history(&clients, &names, &groups);
    eprintln!("official clients: {verdict}");
    assert!(verdict.holds(), "{verdict}");
    assert_eq!(verdict.acknowledged, all as u64);
    assert_eq!(verdict.received, (all * groups.len()) as u64);
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_client_works_through_a_leader_and_through_a_follower() {
    let cluster = Cluster::of(3).start().await;
    cluster.topic("orders", 2).await;
    let (leader, _) = cluster.leader().await;
    let follower = cluster.followers().await.remove(0);
    for (role, node) in [("leader", &leader), ("follower", &follower)] {
        let launcher = Launcher::at(&cluster, &node.addresses.client);
        for language in LANGUAGES {
            let topic = format!("through-{role}-{}", language.name());
            cluster.topic(&topic, 2).await;
            launcher.produces(language, &topic, "p").await;
            launcher.receives(language, "simple", &topic, "audit", COUNT).await;
        }
    }
    cluster.finish().await;
}

/// Clients that verify certificates are configured to trust the node's.
#[tokio::test(flavor = "multi_thread")]
async fn every_client_works_over_tls() {
    let cluster = Cluster::of(1).start().await;
    cluster.topic("orders", 2).await;
    let address = cluster.nodes[0].addresses.client;
    let pem = cluster.scratch.path().join("trusted.pem");
    let certificate = certificate_of(address).await.expect("a TLS handshake");
    std::fs::write(&pem, certificate).expect("a file");
    let pem = pem.display().to_string();

    // Node.js takes no IP address as the server name.
    let named = PortMapping::new((Ipv4Addr::LOCALHOST, 0).into(), address).await;
    let mut launcher = Launcher::at(&cluster, &address);
    launcher.tls = true;
    // The variables from which the TLS stacks read extra root certificates.
    let trust = ["GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "NODE_EXTRA_CA_CERTS", "SSL_CERT_FILE"];
    launcher.environment = trust.map(|name| (name.to_owned(), pem.clone())).to_vec();
    for language in LANGUAGES {
        launcher.access_point = match language {
            Language::Node => format!("localhost:{}", named.address.port()),
            _ => address.to_string(),
        };
        let topic = format!("tls-{}", language.name());
        cluster.topic(&topic, 2).await;
        launcher.produces(language, &topic, "p").await;
        launcher.receives(language, "simple", &topic, "audit", COUNT).await;
    }
    cluster.finish().await;
}

/// Leader kills per measurement. `MQTEST_KILLS` overrides it.
fn kills() -> usize {
    std::env::var("MQTEST_KILLS")
        .ok()
        .and_then(|kills| kills.parse().ok())
        .unwrap_or(tests::scaled(3, 20))
}

/// Each killed leader stays down while the write gap is measured. No send fails after retries,
/// writes pause only for the election, and no message is lost.
#[tokio::test(flavor = "multi_thread")]
async fn leader_kill_only_pauses_clients() {
    kill_leaders_under_load("simple", kills()).await;
}

/// The server renews the deliveries of push consumers for as long as they are alive.
#[tokio::test(flavor = "multi_thread")]
async fn push_consumers_receive_everything_when_leaders_die() {
    kill_leaders_under_load("push", kills().div_ceil(3)).await;
}

/// Kills successive leaders while all libraries send, and consume in `mode`.
async fn kill_leaders_under_load(mode: &str, kills: usize) {
    let cluster = Cluster::of(3).nameservers(2).alone().start().await;
    cluster.topic("orders", 4).await;
    let launcher = Launcher::at(&cluster, &cluster.nameservers[0].address);
    let mut producers: Vec<Official> = LANGUAGES
        .map(|language| {
            let options = [
                ("topic", "orders"),
                ("prefix", language.name()),
                ("interval-ms", tests::scaled("50", "20")),
            ];
            launcher.start(language, "produce", &options)
        })
        .into_iter()
        .collect();
    let consuming = LANGUAGES.into_iter().filter(|l| mode == "simple" || l.has_push_consumer());
    let consumers: Vec<Official> = consuming
        .map(|l| launcher.start(l, mode, &[("topic", "orders"), ("group", l.name())]))
        .collect();
    for producer in &mut producers {
        producer.ready().await;
    }

    let mut gaps: Vec<Vec<u64>> = vec![Vec::new(); producers.len()];
    for kill in 0..kills {
        kill_one_leader(&cluster, &mut producers, &mut gaps).await;
        caught_up(&cluster, kill).await;
    }
    for producer in &mut producers {
        producer.kill().await;
    }
    assert_all_received(&cluster, &producers, &consumers).await;

    let mut failures = Vec::new();
    for (producer, mut gaps) in producers.iter().zip(gaps) {
        gaps.sort_unstable();
        let p50 = gaps[gaps.len() / 2];
        let worst = gaps[gaps.len() - 1];
        let failed = producer.of("failed");
        eprintln!(
            "{}: write gap over {kills} kills of the leader: p50 {p50} ms, max {worst} ms; {} sends, {} failed",
            producer.language.name(),
            producer.of("sent").len(),
            failed.len()
        );
        let slow = tests::scale::is_timed() && (p50 > 500 || worst > 1_500);
        if slow || !failed.is_empty() {
            failures.push(format!("{}: {gaps:?} {failed:?}", producer.language.name()));
        }
    }
    for consumer in &consumers {
        let failed = consumer.of("receive_failed");
        let last = failed.last().and_then(|l| l.error.clone());
        eprintln!("{consumer}: {} receives failed, the last: {last:?}", failed.len());
    }
    assert!(failures.is_empty(), "{failures:#?}");
    cluster.finish().await;
}

/// Kills the leader, records each producer's write gap once it resumes, and restarts the broker.
async fn kill_one_leader(cluster: &Cluster, producers: &mut [Official], gaps: &mut [Vec<u64>]) {
    for producer in producers.iter_mut() {
        let before = producer.of("sent").len();
        producer.has("sent", before + 10, TIMEOUT).await;
    }
    let (leader, status) = cluster.leader().await;
    let at: Vec<usize> = producers.iter().map(|p| p.of("sent").len()).collect();
    leader.kill();
    for (number, producer) in producers.iter_mut().enumerate() {
        producer.has("sent", at[number] + 20, TIMEOUT).await;
        let sent = producer.of("sent");
        let around = &sent[at[number].saturating_sub(2)..];
        let gap = around.windows(2).map(|w| w[1].at_ms - w[0].at_ms).max();
        gaps[number].push(gap.unwrap_or(u64::MAX));
    }
    cluster.leader_after(status.term).await;
    leader.start();
}

async fn caught_up(cluster: &Cluster, kill: usize) {
    let (_, leader) = cluster.leader().await;
    eventually(&format!("all replicas are back after kill {kill}"), ELECTION, async || {
        for node in &cluster.nodes {
            let status = node.status().await.map_err(|e| format!("{node:?}: {e:#}"))?;
            if status.applied < leader.committed {
                return Err(status.to_string());
            }
        }
        Ok(())
    })
    .await;
}

/// Waits until every consumer has received all acknowledged messages, and checks the history.
async fn assert_all_received(cluster: &Cluster, producers: &[Official], consumers: &[Official]) {
    let senders = LANGUAGES.map(Language::name);
    let groups: Vec<&str> = consumers.iter().map(|c| c.language.name()).collect();
    let verdict = eventually("every consumer received everything", TIMEOUT, async || {
        let mut history = History::default();
        for producer in producers {
            producer.enter(&mut history, "", &senders);
            producer.enter_unfinished(&mut history, &senders);
        }
        for (consumer, group) in consumers.iter().zip(&groups) {
            consumer.enter(&mut history, group, &senders);
        }
        let verdict = jepsen::check(&history, &groups);
        if verdict.lost() == 0 {
            return Ok(verdict);
        }
        let mut missing = String::new();
        for (consumer, name) in consumers.iter().zip(&groups) {
            let of_group =
                |a: &&jepsen::Anomaly| matches!(a, jepsen::Anomaly::Lost { group, .. } if group == name);
            let lost = verdict.anomalies.iter().filter(of_group).count();
            let in_flight = cluster.in_flight(name).await;
            missing.push_str(&format!("{consumer} misses {lost}, in flight {in_flight:?}; "));
        }
        // The checker competes with the clients for CPU.
        tokio::time::sleep(CHECK_INTERVAL).await;
        Err(missing)
    })
    .await;
    eprintln!("official clients under kills: {verdict}");
    // A message of unknown outcome that one group has received and another has not yet is not lost.
    let is_violation = |a: &jepsen::Anomaly| !matches!(a, jepsen::Anomaly::Vanished { .. });
    let anomalies: Vec<_> = verdict.anomalies.iter().filter(|a| is_violation(a)).collect();
    assert!(anomalies.is_empty(), "{anomalies:#?}");
}

/// Kills and restarts each process behind the one host name that the clients connect to.
async fn survives_each_in_turn(
    launcher: &Launcher<'_>,
    fault: &str,
    count: usize,
    kill: impl Fn(usize),
    restart: impl AsyncFn(usize),
) {
    let mut producers: Vec<Official> = LANGUAGES
        .map(|language| {
            let options = [("topic", "orders"), ("prefix", language.name()), ("interval-ms", "50")];
            launcher.start(language, "produce", &options)
        })
        .into_iter()
        .collect();
    for producer in &mut producers {
        producer.has("sent", 10, TIMEOUT).await;
    }
    for victim in 0..count {
        let before: Vec<usize> = producers.iter().map(|p| p.of("sent").len()).collect();
        kill(victim);
        for (producer, before) in producers.iter_mut().zip(before) {
            producer.has("sent", before + 20, TIMEOUT).await;
        }
        restart(victim).await;
        // gRPC stacks back off from an address for a second or two after a refused connection, so
        // delay the next kill beyond that.
        for producer in &mut producers {
            let now = producer.of("sent").len();
            producer.has("sent", now + 80, TIMEOUT).await;
        }
    }
    for producer in &producers {
        let failed = producer.of("failed");
        eprintln!(
            "{}: {fault}: write gap {} ms, {} sends, {} failed",
            producer.language.name(),
            producer.write_gap_ms(),
            producer.of("sent").len(),
            failed.len()
        );
        // The Rust client does not retry: it loses the call in flight with the connection, and
        // reconnects only afterwards. The other clients retry.
        let allowed_failures = if producer.language == Language::Rust { 2 * count } else { 0 };
        assert!(failed.len() <= allowed_failures, "{}: {failed:?}", producer.language.name());
    }
}

/// One name resolves to two NameServers, and each is killed in turn.
#[tokio::test(flavor = "multi_thread")]
async fn clients_survive_each_nameserver_kill_behind_one_name() {
    let cluster = Cluster::of(1).nameservers(2).with_shared_ports().start().await;
    cluster.topic("orders", 4).await;
    let port = cluster.nameservers[0].address.port();
    let mut launcher = Launcher::at(&cluster, &format!("{NAMESERVERS}:{port}"));
    launcher.names = Some(cluster.names());
    let kill = |victim: usize| cluster.nameservers[victim].kill();
    let restart = async |victim: usize| {
        cluster.nameservers[victim].start();
        eventually("the NameServer knows the topic again", ELECTION, async || {
            let route = cluster.nameservers[victim].rpc().query_route("orders").await;
            route.map(|_| ()).map_err(|e| e.to_string())
        })
        .await;
    };
    survives_each_in_turn(&launcher, "NameServer kills behind one name", 2, kill, restart).await;
    cluster.finish().await;
}

/// One name resolves to all brokers, so clients need no NameServer. Each is killed in turn.
#[tokio::test(flavor = "multi_thread")]
async fn clients_survive_each_broker_kill_behind_one_name() {
    let cluster = Cluster::of(3).with_shared_ports().start().await;
    cluster.topic("orders", 4).await;
    // Clients ask any broker for the route, and do not start without one.
    cluster.replicas_agree().await;
    let port = cluster.nodes[0].addresses.client.port();
    let mut launcher = Launcher::at(&cluster, &format!("{BROKERS}:{port}"));
    launcher.names = Some(cluster.names());
    let kill = |victim: usize| cluster.nodes[victim].kill();
    let restart = async |victim: usize| {
        cluster.nodes[victim].start();
        caught_up(&cluster, victim).await;
    };
    survives_each_in_turn(&launcher, "broker kills behind one name", 3, kill, restart).await;
    cluster.finish().await;
}

/// Routes that name brokers instead of the address that the client dialled.
#[tokio::test(flavor = "multi_thread")]
async fn every_client_works_with_routes_that_name_brokers() {
    for mode in ["split", "direct"] {
        let cluster = Cluster::of(3).set("route.mode", mode).start().await;
        cluster.topic("orders", 4).await;
        let (leader, _) = cluster.leader().await;
        let named = |address: &std::net::SocketAddr| {
            cluster.nodes.iter().find(|node| node.addresses.client == *address).map(|node| node.id)
        };
        let follower = &cluster.followers().await[0];
        let route = follower.rpc().query_route("orders").await.expect("a route");
        let nodes: std::collections::BTreeSet<u64> = route
            .iter()
            .flat_map(|queue| &queue.broker.as_ref().expect("a broker").endpoints)
            .flat_map(|endpoints| &endpoints.addresses)
            .map(|address| format!("{}:{}", address.host, address.port))
            .map(|address| named(&address.parse().expect("an address")).expect("a broker's"))
            .collect();
        match mode {
            "direct" => assert_eq!(nodes, [leader.id].into(), "the leader alone"),
            // The gateway spreads only known client libraries over the replicas, and this test
            // client is not one of them.
            _ => assert_eq!(nodes, [follower.id].into(), "the dialled address"),
        }
        let launcher = Launcher::at(&cluster, &follower.addresses.client);
        for language in LANGUAGES {
            launcher.produces(language, "orders", language.name()).await;
        }
        let all = COUNT * LANGUAGES.len();
        for language in LANGUAGES {
            let group = format!("{}-simple", language.name());
            let consumer = launcher.receives(language, "simple", "orders", &group, all).await;
            assert_eq!(consumer.of("received").len(), all, "{mode}: {group}");
        }
        cluster.finish().await;
    }
}
