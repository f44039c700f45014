//! The leader's retention task: expires and evicts messages, and frees space in the log.
//!
//! A round checks each queue's first message, then the size limits of topics and of the log, then
//! parked transactions; finally it relocates the few retained messages of old segments, and removes
//! the empty topics of deleted consumer groups. The task only proposes: the state machine decides
//! what expires, identically on all replicas, and each replica deletes its own files once nothing
//! refers to them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use proto::trace::trace_topic;
use proto::{Timestamp, Topic};
use raft::LogOffset;
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::expire::{MAX_MESSAGES_PER_COMMAND, PROPOSAL_TIMEOUT, QUEUES_AT_A_TIME, expire};
use super::limits::{Limits, TopicLimits};
use super::orphans::Orphans;
use super::pressure;
use super::rules::{self, RecentSpans, Rules};
use super::{RetentionOps, lite, relocate};
use crate::machine::{
    CheckTransactions, Command, ExpireTransactions, ExpiryBounds, Retention, RetentionStats,
};
use crate::monitoring::EvictionCause;
use crate::replica::deletion_limits::LimitsInForce;
use crate::replica::{Error, Head, RetentionSettings};
use crate::settings::deletion::DeletionLimit;

/// Interval between rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// Minimum interval between rounds, however often topics change.
const AFTER_CHANGE: Duration = Duration::from_millis(500);
/// Added for each topic, since a round reads them all.
const PAUSE_PER_TOPIC: Duration = Duration::from_millis(1);
/// Interval after a round that left work undone.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);

const MAX_TRANSACTIONS_PER_COMMAND: usize = 4096;

const _: () = assert!(MAX_TRANSACTIONS_PER_COMMAND <= CheckTransactions::MAX_ORPHANS);

/// Runs until dropped.
pub async fn run(ops: Arc<RetentionOps>) {
    let mut changed = ops.view.topics_changed();
    let mut task = Task {
        ops,
        heads: HashMap::new(),
        limits: Limits::default(),
        orphans: Orphans::default(),
        spans: RecentSpans::default(),
        over_limit: false,
        is_paused: false,
    };
    loop {
        changed.mark_unchanged();
        let more = match task.round().await {
            Ok(more) => more,
            Err(error) => {
                // Leadership was lost, or the log is full; the next round retries.
                debug!(error = %ErrorChain(&error), "retention round failed; will retry");
                false
            }
        };
        tokio::time::sleep(if more { BUSY_INTERVAL } else { AFTER_CHANGE }).await;
        if !more {
            // A topic whose retention was shortened is checked promptly.
            let pause = PAUSE_PER_TOPIC.mul_f64(task.ops.view.topic_count() as f64);
            let topics_changed = async {
                tokio::time::sleep(pause).await;
                changed.changed().await
            };
            tokio::select! {
                biased;
                _ = timeout(INTERVAL, topics_changed) => {}
                () = task.ops.replica.disk.shortage() => {}
            }
        }
    }
}

struct Task {
    ops: Arc<RetentionOps>,
    /// The cached first message of each queue.
    heads: HashMap<Topic, Vec<Head>>,
    limits: Limits,
    orphans: Orphans,
    spans: RecentSpans,
    /// Whether the log or the disk was over its limit in the last round.
    over_limit: bool,
    is_paused: bool,
}

/// The eviction that would bring the log and the disks within their limits.
#[derive(Debug, Clone, Copy)]
struct Shortage {
    cause: EvictionCause,
    /// The base of the first segment to keep; `None` if no segment has to go.
    first_kept: Option<LogOffset>,
    /// Messages that entered their queues before this time are evicted; `None` evicts nothing.
    evict_before: Option<Timestamp>,
}

impl Task {
    /// Runs one round. Returns whether work may be left.
    ///
    /// Eviction deletes messages that have not expired, so it comes after the steps that free space
    /// without a loss. If one of those has freed a segment, the round ends and the next measures
    /// again.
    async fn round(&mut self) -> Result<bool, Error> {
        // 1. Wait for the limits of a majority, so that a typo in this node's file deletes nothing.
        let in_force = self.ops.replica.confirmed_limits().await;
        self.set_paused(in_force.get(DeletionLimit::Paused) > 0);

        // 2. Fix the rules of this round. A pause lifts every limit except that of the disks.
        let (mut settings, topics) = self.limits.update(&self.ops, &in_force).await;
        settings.bytes = self.limit_with_traces(settings.bytes);
        let stats = self.ops.view.retention_stats();
        let mut now = self.ops.view.clock().retention_time();
        if self.is_paused {
            now = Timestamp(0);
            settings.bytes = 0;
        }
        let rules = Rules { settings, now };

        // 3. If space is short, try offloads and relocation first.
        let mut shortage = self.measure_shortage(&settings, &stats, &in_force);
        shortage.evict_before =
            pressure::offload_first(&self.ops.view, &topics, shortage.evict_before).await?;
        if self.free_without_loss(shortage, stats.floor).await {
            return Ok(true);
        }
        self.set_over_limit(shortage);

        // 4. Delete messages, topic by topic.
        let existing: HashSet<&Topic> = topics.iter().map(|limits| &limits.topic).collect();
        self.heads.retain(|topic, _| existing.contains(topic));
        let mut more = false;
        for limits in &topics {
            // Most topics need no proposal, and thousands would hold up this thread.
            tokio::task::consume_budget().await;
            more |= self.trim_topic(limits, &rules, shortage).await?;
        }
        more |= self.expire_parked(&rules, &topics).await?;

        // 5. Clean up the segments that are now nearly empty, and the topics that nobody owns.
        more |= relocate::relocate_oldest(&self.ops, self.over_limit).await?;
        if !self.is_paused {
            more |= self.orphans.remove(&self.ops, &topics).await?;
        }

        Ok(more)
    }

    /// Warns once, when a pause begins.
    fn set_paused(&mut self, is_paused: bool) {
        if is_paused && !self.is_paused {
            warn!(
                "log.retention_paused is set: no message expires, and the log grows until log.disk_high"
            );
        }
        self.is_paused = is_paused;
    }

    /// Compares the log with `log.retention_bytes`, and the disks with `log.disk_high`.
    fn measure_shortage(
        &mut self,
        settings: &RetentionSettings,
        stats: &RetentionStats,
        in_force: &LimitsInForce,
    ) -> Shortage {
        let log_span = self.ops.replica.group.log_span();
        let reported_span = log_span.map(|span| self.spans.as_reported(span, Instant::now()));

        // The disks are the cause only if they need more space than the size limit frees anyway.
        let first_kept_by_size =
            rules::first_kept_segment(settings, stats, reported_span.clone(), 0);
        let disk_excess = self.ops.replica.disk.excess();
        let first_kept = rules::first_kept_segment(settings, stats, reported_span, disk_excess);
        let cause =
            if first_kept > first_kept_by_size { EvictionCause::Disk } else { EvictionCause::Size };

        // A leader that lacks the broker group's tier.url would evict what others offload.
        let first_kept_time = first_kept.and_then(|base| self.ops.view.segment_started(base));
        let lacks_tier = in_force.get(DeletionLimit::TierUrl) > 0 && self.ops.view.tier.is_none();
        let evict_before = if lacks_tier { None } else { first_kept_time };

        Shortage { cause, first_kept, evict_before }
    }

    /// Returns whether offloads or a relocation have freed a segment since the shortage was
    /// measured. Evicting by that measurement could then delete too much.
    async fn free_without_loss(&self, shortage: Shortage, measured_floor: LogOffset) -> bool {
        let would_evict = shortage.evict_before.is_some();
        if would_evict && self.has_floor_passed(measured_floor) {
            return true;
        }

        // Offloads leave the messages of untiered topics behind in the old segments.
        let follows_offloads = would_evict && self.ops.view.tier.is_some();
        let should_relocate = shortage.cause == EvictionCause::Disk || follows_offloads;
        if !should_relocate {
            return false;
        }

        // If relocation fails, eviction is still tried.
        let has_succeeded = relocate::relocate_oldest(&self.ops, true).await.is_ok();
        has_succeeded && self.has_floor_passed(measured_floor)
    }

    fn has_floor_passed(&self, position: LogOffset) -> bool {
        self.ops.view.retention_stats().floor > position
    }

    /// Warns once, when eviction begins.
    fn set_over_limit(&mut self, shortage: Shortage) {
        let over_limit = shortage.evict_before.is_some();
        if over_limit && !self.over_limit {
            warn!(
                below_log_offset = shortage.first_kept.map(|offset| offset.0),
                "{} exceeded; deleting the oldest messages before they expire",
                match shortage.cause {
                    EvictionCause::Disk => "log.disk_high of a majority",
                    EvictionCause::Size => "log.retention_bytes",
                }
            );
        }
        self.over_limit = over_limit;
    }

    /// Deletes the messages of a topic that any limit excludes. Returns whether more may be left.
    async fn trim_topic(
        &mut self,
        limits: &TopicLimits,
        rules: &Rules,
        shortage: Shortage,
    ) -> Result<bool, Error> {
        let topic = &limits.topic;
        let mut more = false;

        // Expiry comes first, so that expired messages are not reported as evicted.
        let expiry = rules.bounds(topic, limits.retention.ms);
        let idle_before = limits
            .lite_expiration_s
            .map(|seconds| Timestamp(rules.now.0.saturating_sub(seconds * 1000)));
        more |= self.expire_old(topic, limits.queues, expiry, None).await?;
        more |= lite::expire_all(&self.ops, topic, idle_before, expiry, None).await?;

        // A shortage spares the queues of a tiered topic, whose old messages have been offloaded.
        if let Some(before) = shortage.evict_before {
            let eviction = Some(ExpiryBounds { keep_since: before, first_before: before });
            let cause = Some(shortage.cause);
            if !limits.is_tiered(&self.ops.view) {
                more |= self.expire_old(topic, limits.queues, eviction, cause).await?;
            }
            more |= lite::expire_all(&self.ops, topic, None, eviction, cause).await?;
        }

        // The topic's own size limit counts only the messages that are still left.
        if !self.is_paused {
            more |= self.evict_excess(topic, limits.retention).await?;
        }

        Ok(more)
    }

    /// Raises `log.retention_bytes` by the size of the traces, so that they evict no message. Brokers
    /// stop writing them at an eighth of it, but clients do not.
    fn limit_with_traces(&self, limit: u64) -> u64 {
        let traces = self.ops.view.retained_of(&trace_topic()).bytes;
        limit.saturating_add(traces.min(limit / 4))
    }

    /// Deletes the messages that are older than `bounds`. With a `cause`, they count as evicted.
    /// Returns whether more may be left.
    async fn expire_old(
        &mut self,
        topic: &Topic,
        queues: u32,
        bounds: Option<ExpiryBounds>,
        cause: Option<EvictionCause>,
    ) -> Result<bool, Error> {
        let Some(bounds) = bounds else { return Ok(false) };
        let heads = self.heads.entry(topic.clone()).or_default();

        // A scan locks the state, so it covers one page of queues at a time.
        let mut more = false;
        for first in (0..queues).step_by(QUEUES_AT_A_TIME as usize) {
            let page = first..queues.min(first + QUEUES_AT_A_TIME);
            let view = &self.ops.view;
            let ends = view.find_expired(topic, page, bounds, MAX_MESSAGES_PER_COMMAND, heads)?;

            more |= !ends.is_empty();
            expire(&self.ops, topic, ends, cause).await?;
            tokio::task::yield_now().await;
        }

        Ok(more)
    }

    /// Evicts the messages that exceed the topic's size limit. Returns whether more may be left.
    async fn evict_excess(&self, topic: &Topic, retention: Retention) -> Result<bool, Error> {
        let is_unlimited = retention.bytes == 0;
        if is_unlimited {
            return Ok(false);
        }

        let topic_bytes = self.ops.view.read(|state| state.topic_bytes(topic));
        let Some(excess) = rules::excess(topic_bytes, retention.bytes) else { return Ok(false) };

        // The oldest messages go first, whichever queues they are in.
        let max_messages = usize::try_from(MAX_MESSAGES_PER_COMMAND).expect("it is small");
        let ends = self.ops.view.oldest_entries(topic, excess, max_messages)?;
        let more = !ends.is_empty();
        expire(&self.ops, topic, ends, Some(EvictionCause::Size)).await?;

        Ok(more)
    }

    /// Deletes the transactions that have been parked for their topic's retention time. Returns
    /// whether more may be left.
    async fn expire_parked(&self, rules: &Rules, topics: &[TopicLimits]) -> Result<bool, Error> {
        let view = &self.ops.view;
        if view.unresolved().parked == 0 {
            return Ok(false);
        }

        // A topic that was created during this round has no limits yet, and loses nothing.
        let retention_ms: HashMap<&Topic, u64> =
            topics.iter().map(|limits| (&limits.topic, limits.retention.ms)).collect();
        let until = |topic: &Topic| rules.parked_until(topic, *retention_ms.get(topic)?);
        let transactions = view.parked_before(MAX_TRANSACTIONS_PER_COMMAND, until);
        if transactions.is_empty() {
            return Ok(false);
        }

        info!(count = transactions.len(), "parked transactions expired");
        let command = Command::ExpireTransactions(ExpireTransactions { transactions });
        self.ops.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await?;
        Ok(true)
    }
}
