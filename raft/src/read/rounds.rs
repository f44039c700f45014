//! Probes the followers' terms for the reads that wait. Reads that arrive during a round share the
//! next one.
//!
//! A round asks only as many followers as a quorum needs, the fastest first, and asks the others if
//! one fails or is late.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use openraft::async_runtime::watch::WatchReceiver as _;
use proto::ErrorChain;
use tokio::time::{Instant, MissedTickBehavior, Sleep, interval, sleep, timeout};

use super::barrier::ReadBarrier;
use crate::connections::Purpose;
use crate::network::KEEP_ALIVE_INTERVAL;
use crate::network::frames::client::FrameClient;
use crate::network::links::Links;
use crate::{NodeId, membership};

/// A round that takes this long asks every voter.
const HEDGE_DELAY: Duration = Duration::from_millis(10);
/// The pause after a failed probe.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The state of the probes to one voter.
enum Voter {
    Connected { client: FrameClient, round_trip: Duration },
    InFlight,
    Failed { until: Instant },
}

/// Confirms this node's leadership for linearizable reads, by asking a quorum for their terms.
pub(crate) struct TermProber {
    barrier: Arc<ReadBarrier>,
    links: Arc<Links>,
    voters: BTreeMap<u64, Voter>,
    probes: FuturesUnordered<BoxFuture<'static, (u64, Voter)>>,
}

impl TermProber {
    pub(crate) fn new(barrier: Arc<ReadBarrier>, links: Arc<Links>) -> TermProber {
        TermProber { barrier, links, voters: BTreeMap::new(), probes: FuturesUnordered::new() }
    }

    pub(crate) async fn run(mut self) {
        // One timer for all rounds: postponing it is free, while a new one costs a system call.
        let mut hedge = pin!(sleep(HEDGE_DELAY));
        let mut keep_alive = interval(KEEP_ALIVE_INTERVAL);
        keep_alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some((node, voter)) = self.probes.next() => { self.voters.insert(node, voter); }
                _ = keep_alive.tick(), if !self.voters.is_empty() => self.keep_alive(),
                () = self.barrier.round_requested.notified() => self.round(hedge.as_mut()).await,
            }
        }
    }

    /// Probes the open connections, so that no firewall forgets one; a follower closes them.
    fn keep_alive(&mut self) {
        let Some(term) = self.barrier.leading_term() else {
            self.probes.clear();
            return self.voters.clear();
        };
        let open = self.voters.iter().filter(|(_, voter)| matches!(voter, Voter::Connected { .. }));
        for node in open.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.probe(node, term);
        }
    }

    async fn round(&mut self, mut hedge: Pin<&mut Sleep>) {
        let barrier = self.barrier.clone();
        let wanted = barrier.wanted.load(Ordering::SeqCst);
        let deadline = Instant::now() + barrier.quorum_timeout;
        let mut due = true;
        let mut everyone = false;
        let mut skipped = !self.probes.is_empty();
        while let Some(term) = barrier.leading_term() {
            let changed = barrier.acks.changed.notified();
            let now = Instant::now();
            if barrier.is_acknowledged(term, wanted) || now >= deadline {
                return;
            }
            if due {
                self.ask(term, everyone);
                hedge.as_mut().reset(now + HEDGE_DELAY);
                everyone = true;
            }
            due = tokio::select! {
                biased;
                Some((node, voter)) = self.probes.next() => {
                    let failed = !matches!(voter, Voter::Connected { .. });
                    self.voters.insert(node, voter);
                    // An earlier probe may have kept this round from asking the voter.
                    failed || std::mem::take(&mut skipped)
                }
                () = changed => false,
                () = &mut hedge => true,
            };
        }
    }

    fn ask(&mut self, term: u64, everyone: bool) {
        let (leader, members) = {
            let server = self.barrier.server.borrow_watched();
            (server.id, server.membership_config.clone())
        };
        let now = Instant::now();
        let mut others: Vec<u64> = members.voter_ids().filter(|node| *node != leader).collect();
        self.voters.retain(|node, voter| match voter {
            Voter::Failed { until } => now < *until,
            Voter::Connected { .. } => others.contains(node),
            Voter::InFlight => true,
        });
        others.sort_by_key(|node| match self.voters.get(node) {
            Some(Voter::Connected { round_trip, .. }) => *round_trip,
            None => HEDGE_DELAY,
            Some(_) => Duration::MAX,
        });
        let mut asked = BTreeSet::from([leader]);
        for node in others {
            if !everyone && membership::is_quorum(members.membership(), &asked) {
                break;
            }
            match self.voters.get(&node) {
                Some(Voter::InFlight | Voter::Failed { .. }) => continue,
                Some(Voter::Connected { .. }) | None => self.probe(node, term),
            }
            asked.insert(node);
        }
    }

    fn probe(&mut self, node: u64, term: u64) {
        let before = self.voters.insert(node, Voter::InFlight);
        let links = self.links.clone();
        let acks = self.barrier.acks.clone();
        let probe = async move {
            let client = match before {
                Some(Voter::Connected { client, .. }) => client,
                _ => Box::pin(connect(&links, NodeId(node))).await?,
            };
            let request = acks.next_request(term);
            let sent_at = Instant::now();
            let (stored, client) = client.probe().await?;
            if stored != term {
                return Err(io::Error::other(format!("the peer is in term {stored}")));
            }
            acks.record(NodeId(node), request);
            Ok(Voter::Connected { client, round_trip: sent_at.elapsed() })
        };
        let probe = timeout(self.barrier.quorum_timeout, probe).map(move |result| {
            let voter =
                result.unwrap_or_else(|elapsed| Err(elapsed.into())).unwrap_or_else(|error| {
                    tracing::debug!(error = %ErrorChain(&error), peer = node, "term probe failed");
                    Voter::Failed { until: Instant::now() + RETRY_DELAY }
                });
            (node, voter)
        });
        self.probes.push(probe.boxed());
    }
}

async fn connect(links: &Links, node: NodeId) -> io::Result<FrameClient> {
    let link = links.latest(node).ok_or(io::ErrorKind::NotConnected)?;
    link.check_release().await.map_err(io::Error::other)?;
    let client = FrameClient::open(&link, Purpose::Probe).await?;
    client.ok_or_else(|| io::Error::other("the peer declines probes"))
}
