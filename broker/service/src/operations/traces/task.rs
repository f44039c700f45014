//! The leader's tasks: one writes the events, and one finds replicas that were lost with theirs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gateway_core::run_blocking;
use proto::TokenBucket;
use proto::admin::TraceRecord;
use proto::{ErrorChain, trace};
use proto::{QueueId, Timestamp};
use raft::{LogIndex, NodeId};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::TraceOps;
use super::packing::Packer;
use super::records::READS_PER_SECOND;
use crate::machine::base::trace::Event;
use crate::machine::{Append, Command, NewMessage};
use crate::replica::trace_buffer::{GapCause, Gaps};

/// How long events are collected.
const INTERVAL: Duration = Duration::from_millis(200);
/// Trace messages in one command, so that a send behind it waits for about 256 KiB at most.
const MESSAGES_PER_COMMAND: usize = 3;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
const REPLICA_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Writes traces until dropped.
pub async fn run(ops: Arc<TraceOps>) {
    let buffer = ops.view.traces();
    let mut budget = TokenBucket::per_second(READS_PER_SECOND, Instant::now());
    let mut last_warning = None;

    // In this order, so that every event is either kept or older than the gap.
    buffer.begin_leading();
    ops.add_gap_if_tracing(GapCause::LeaderChange);

    loop {
        buffer.added.notified().await;
        let _elapsed = timeout(INTERVAL, buffer.urgent.notified()).await;

        let (number, events) = buffer.take_batch();
        if !events.is_empty() {
            budget.refill(Instant::now());
            budget = write_events(&ops, events, budget).await;
        }

        let gaps = buffer.gaps();
        if !gaps.is_empty() {
            warn_of_losses(&gaps, &mut last_warning);
            ops.write_gaps(&gaps).await;
        }
        buffer.finish_batch(number);
    }
}

/// Runs until dropped. A follower keeps the events of its pulls until its next call to the leader.
pub async fn watch_replicas(ops: Arc<TraceOps>) {
    let mut before = BTreeMap::<NodeId, (bool, Option<LogIndex>)>::new();

    loop {
        sleep(REPLICA_CHECK_INTERVAL).await;
        let members = ops.replica.group.replication().into_iter().flat_map(|all| all.members);
        let now: BTreeMap<NodeId, _> =
            members.map(|peer| (peer.member.node_id, (peer.connected, peer.matched))).collect();

        // A replica whose log has grown was connected between the two checks.
        let is_lost = |node: &NodeId| {
            let (was_connected, old_matched) = before.get(node).copied().unwrap_or_default();
            let (is_connected, matched) = now.get(node).copied().unwrap_or_default();
            !is_connected && (was_connected || matched > old_matched)
        };
        if before.keys().chain(now.keys()).any(is_lost) {
            ops.add_gap_if_tracing(GapCause::ReplicaLost);
        }
        before = now;
    }
}

/// Returns what is left of the budget.
async fn write_events(ops: &Arc<TraceOps>, events: Vec<Event>, budget: TokenBucket) -> TokenBucket {
    let latest = events.iter().map(Event::end_time).max().unwrap_or_default();
    if let Err(cause) = ops.check_space() {
        ops.view.traces().add_gap(None, cause, latest);
        return budget;
    }

    let packing_ops = Arc::clone(ops);
    let (messages, budget) = run_blocking(move || packing_ops.pack(&events, budget)).await;

    if let Err(cause) = ops.append(messages).await {
        ops.view.traces().add_gap(None, cause, latest);
    }
    budget
}

fn warn_of_losses(gaps: &Gaps, last_warning: &mut Option<Instant>) {
    use GapCause::{LeaderChange, ReplicaLost, TracingEnded};

    let mut causes = gaps.keys().map(|(_, cause)| *cause);
    let cause = causes.find(|cause| ![LeaderChange, ReplicaLost, TracingEnded].contains(cause));
    let is_due = last_warning.is_none_or(|time| time.elapsed() >= WARN_INTERVAL);

    if let Some(cause) = cause.filter(|_| is_due) {
        warn!(%cause, "trace records were dropped; timelines will show a gap");
        *last_warning = Some(Instant::now());
    }
}

impl TraceOps {
    fn add_gap_if_tracing(&self, cause: GapCause) {
        let now = self.view.now();
        let traced = self.view.list(
            |state| state.catalog.topic_options.by_id(),
            |_, _, (_, options)| options.trace().then_some(()),
        );

        if !traced.is_empty() {
            self.view.traces().add_gap(None, cause, now);
        }
    }

    fn packer(&self, now: Timestamp) -> Packer {
        Packer::new(self.replica.settings.advertised.clone(), now)
    }

    fn pack(&self, events: &[Event], mut budget: TokenBucket) -> (Vec<NewMessage>, TokenBucket) {
        let mut packer = self.packer(self.view.now());
        for event in events {
            self.add_records(event, &mut budget, &mut packer);
        }
        (packer.finish(), budget)
    }

    /// Gaps that cannot be written stay in the buffer, where queries find them too.
    async fn write_gaps(&self, gaps: &Gaps) {
        let mut packer = self.packer(self.view.now());
        for ((topic, cause), time) in gaps {
            let mut event = trace::gap_event("", time.0, cause.to_string());
            event.topic.extend(topic.as_ref().map(proto::Topic::as_str));

            let record = TraceRecord { event: Some(event), ..Default::default() };
            packer.add(&record, None);
        }

        if self.append(packer.finish()).await.is_ok() {
            self.view.traces().remove_gaps(gaps);
        }
    }

    async fn append(&self, messages: Vec<NewMessage>) -> Result<(), GapCause> {
        for some in messages.chunks(MESSAGES_PER_COMMAND) {
            self.check_space()?;

            let topic = trace::trace_topic();
            let append =
                Command::Append(Append { topic, queue: QueueId(0), messages: some.to_vec() });
            let deadline = Instant::now() + PROPOSAL_TIMEOUT;
            self.replica.propose(&append, deadline).await.map_err(|error| {
                debug!(error = %ErrorChain(&error), "failed to write traces");
                GapCause::WriteFailed
            })?;
        }
        Ok(())
    }
}
