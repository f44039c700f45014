//! Java clients of each version under load while a test injects faults, and the invariants that
//! must hold.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tests::{Cluster, eventually};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::load::{CONSUMERS, Histories, History, Load, PRODUCERS, VERSIONS};
use crate::probe::{Probe, Queue};

/// Of each topic in each broker group.
const QUEUES: u32 = 2;
/// Covers a route refresh and a pull that times out, 30 s each.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// A client has resumed after this many messages.
const RESUMED_MESSAGES: usize = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The histories of each load at one moment.
pub(crate) type Mark = Vec<Histories>;

pub(crate) struct Run {
    loads: Arc<[Load]>,
    /// The broker group that has the faults.
    broker: String,
    started: Mark,
    probing: JoinHandle<Probe>,
    stop_probing: oneshot::Sender<()>,
    /// For each version and client, the longest time without a message of `broker` at each fault.
    gaps: BTreeMap<(&'static str, &'static str), Vec<u64>>,
}

impl Run {
    /// The probe uses the first NameServer, which must stay up. Clients get all the others.
    pub(crate) async fn start(cluster: &Cluster) -> Self {
        let addresses: Vec<SocketAddr> = cluster.nameservers.iter().map(|it| it.address).collect();
        let name_servers: Vec<_> = addresses[1..].iter().map(ToString::to_string).collect();
        let mut loads = Vec::new();
        let mut queues = Vec::new();
        for version in &*VERSIONS {
            let topic = format!("java-{}", version.0.replace('.', "-"));
            cluster.topic(&topic, QUEUES).await;
            for (group, id) in
                cluster.groups.iter().flat_map(|it| (0..QUEUES).map(move |id| (it, id)))
            {
                queues.push(Queue { topic: topic.clone(), broker: group.name.clone(), id });
            }
            loads.push(Load::start(cluster, version, &name_servers.join(";"), &topic));
        }
        until("every client has used every queue", || {
            loads.iter().flat_map(Load::histories).try_for_each(|(client, history)| {
                let used: BTreeSet<_> =
                    history.events.iter().map(|it| (&it.broker, it.queue)).collect();
                if used.len() == queues.len() / loads.len() {
                    Ok(())
                } else {
                    Err(format!("{client} used {used:?}; {:?}", history.failures.last()))
                }
            })
        })
        .await;
        let loads = Arc::<[Load]>::from(loads);
        let mut probe = Probe::open(addresses[0], Arc::clone(&loads), queues).await;
        let (stop_probing, mut stopped) = oneshot::channel();
        let probing = tokio::spawn(async move {
            while tokio::time::timeout(POLL_INTERVAL, &mut stopped).await.is_err() {
                probe.check().await;
            }
            probe
        });
        let started = loads.iter().map(Load::histories).collect();
        let broker = cluster.broker_name.clone();
        Self { loads, broker, started, probing, stop_probing, gaps: BTreeMap::new() }
    }

    pub(crate) fn mark(&self) -> Mark {
        self.loads.iter().map(Load::histories).collect()
    }

    /// Waits until each of `clients` has had further messages of this broker group.
    pub(crate) async fn progress(&self, clients: &[&str], broker: &str) {
        let before = self.mark();
        until(&format!("clients use {broker}"), || {
            for (load, before) in self.loads.iter().zip(&before) {
                let now = load.histories();
                for client in clients {
                    let new =
                        times(&now[client], broker).len() - times(&before[client], broker).len();
                    if new < RESUMED_MESSAGES {
                        let failure = now[client].failures.last();
                        return Err(format!(
                            "{} {client}: {new} messages; {failure:?}",
                            load.version
                        ));
                    }
                }
            }
            Ok(())
        })
        .await;
    }

    /// Waits until all clients work again, and records their gaps since `before` the fault.
    pub(crate) async fn resumes(&mut self, before: &Mark) {
        self.progress(&[&PRODUCERS[..], &CONSUMERS].concat(), &self.broker).await;
        for (load, before) in self.loads.iter().zip(before) {
            for (client, history) in load.histories() {
                let last_before = times(&before[client], &self.broker).len() - 1;
                let times = times(&history, &self.broker);
                let gaps = times[last_before..].windows(2).map(|pair| pair[1] - pair[0]);
                self.gaps.entry((load.version, client)).or_default().extend(gaps.max());
            }
        }
    }

    /// Prints the gaps, and checks the invariants and that no send of `never_fail` failed.
    pub(crate) async fn finish(mut self, fault: &str, never_fail: &[&str]) {
        let sent = self.mark();
        let mut failures = Vec::new();
        eprintln!("{fault}");
        for ((load, started), sent) in self.loads.iter().zip(&self.started).zip(&sent) {
            for client in PRODUCERS.into_iter().chain(CONSUMERS) {
                let gaps = self.gaps.get_mut(&(load.version, client)).expect("a fault");
                gaps.sort_unstable();
                let p50 = gaps[gaps.len() / 2];
                let max = gaps[gaps.len() - 1];
                let failed = &sent[client].failures[started[client].failures.len()..];
                eprintln!(
                    "  {} {client:8} gap p50 {p50:5} ms, max {max:5} ms; {} messages, {} failed",
                    load.version,
                    sent[client].events.len(),
                    failed.len(),
                );
                if never_fail.contains(&client) {
                    failures.extend(failed.iter().map(|failure| (load.version, failure)));
                }
            }
        }
        for (load, sent) in self.loads.iter().zip(&sent) {
            until("every acknowledged message is received", || load.has_received(sent)).await;
            load.assert_order();
        }
        let _ = self.stop_probing.send(());
        let mut probe = self.probing.await.expect("locks and offsets hold");
        eventually("offsets are committed", RECOVERY_TIMEOUT, async || {
            probe.check().await;
            probe.has_evidence()
        })
        .await;
        self.loads.iter().for_each(|load| probe.assert_no_offset_was_lost(load));
        assert!(failures.is_empty(), "sends failed: {failures:#?}");
    }
}

fn times(history: &History, broker: &str) -> Vec<u64> {
    history.events.iter().filter(|it| it.broker == broker).map(|it| it.millisecond).collect()
}

/// Polls slowly: reading the logs takes CPU time from the clients.
async fn until(description: &str, condition: impl Fn() -> Result<(), String>) {
    eventually(description, RECOVERY_TIMEOUT, async || {
        tokio::time::sleep(3 * POLL_INTERVAL).await;
        condition()
    })
    .await;
}
