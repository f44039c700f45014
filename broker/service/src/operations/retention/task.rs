//! The leader's retention task: expires and evicts messages, frees space in the log, and refuses the
//! topics that would fill it.
//!
//! The task only proposes: the state machine deletes, identically on all replicas, and each replica
//! removes its own files once nothing refers to them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::ErrorChain;
use proto::trace::trace_topic;
use proto::{QueueOffset, Timestamp, Topic};
use raft::LogOffset;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::expire::{MAX_MESSAGES_PER_COMMAND, PROPOSAL_TIMEOUT, expire};
use super::holds::Hold;
use super::limits::{Limits, TopicLimits};
use super::orphans::Orphans;
use super::queues::{Heads, Survey};
use super::refusal::Scarcity;
use super::relocate::Pace;
use super::rules::{self, Rules};
use super::space::{BacklogLimit, CompactionRun, Disks, Log, RecentSizes, Shortage, Step};
use super::trim::{Trim, Trimmed};
use super::{RetentionOps, pressure, refusal, relocate};
use crate::machine::{
    CheckTransactions, Command, ExpireTransactions, ExpiryBounds, ReleaseSegments,
};
use crate::monitoring::EvictionCause;
use crate::replica::refusals::Reasons;
use crate::replica::{Error, error};
use crate::settings::deletion::DeletionLimit;

/// Interval between rounds.
const INTERVAL: Duration = Duration::from_secs(5);
/// Interval while sends are refused, so that they resume soon after a remedy.
const REFUSING_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum interval between rounds, however often topics change.
const AFTER_CHANGE: Duration = Duration::from_millis(500);
/// Added for each topic, since a round reads them all.
const PAUSE_PER_TOPIC: Duration = Duration::from_millis(1);
/// Interval after a round that left work undone.
const BUSY_INTERVAL: Duration = Duration::from_millis(50);
/// The log's growth is checked as if it grew this fast, but at most every [`GROWTH_INTERVAL`].
const MAX_BYTES_PER_SECOND: f64 = 1e9;
const GROWTH_INTERVAL: Duration = Duration::from_millis(10);
/// Stands for a position that the log never reaches.
const NEVER: LogOffset = LogOffset(u64::MAX);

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
        sizes: RecentSizes::default(),
        failed_compactions: BTreeSet::new(),
        compaction_run: CompactionRun::default(),
        is_evicting: false,
        is_exhausted: false,
        is_stuck: false,
        is_paused: false,
        measure_at: NEVER,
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

        // A pause within a run of compactions would let other traffic in between them.
        if !more {
            task.wait_for_next_round(&mut changed).await;
        } else if !task.compaction_run.is_active() {
            sleep(BUSY_INTERVAL).await;
        }
    }
}

struct Task {
    ops: Arc<RetentionOps>,
    heads: HashMap<Topic, Heads>,
    limits: Limits,
    orphans: Orphans,
    sizes: RecentSizes,
    /// The segments whose compaction has failed. They wait until nothing else is left to try.
    failed_compactions: BTreeSet<LogOffset>,
    compaction_run: CompactionRun,
    /// Whether messages have been evicted in the present shortage.
    is_evicting: bool,
    /// Whether the present shortage has come to a point where nothing could be deleted.
    is_exhausted: bool,
    /// Whether it has come to a point where no segment could be compacted either.
    is_stuck: bool,
    is_paused: bool,
    /// When the log's end passes this offset, a limit may have been reached.
    measure_at: LogOffset,
}

/// The findings of a leader end with its term.
impl Drop for Task {
    fn drop(&mut self) {
        self.ops.replica.refusals.set(Reasons::default());
        self.ops.holds.set(BTreeMap::new());
        self.ops.rejected.clear();
    }
}

/// What one round knows.
struct Round {
    rules: Rules,
    topics: Vec<TopicLimits>,
    /// `log.retention_bytes`, raised for the traces.
    log_limit: u64,
    /// A leader that lacks the broker group's `tier.url` would evict what others offload.
    lacks_tier: bool,
}

impl Task {
    async fn wait_for_next_round(&self, topics_changed: &mut watch::Receiver<u64>) {
        let pause = PAUSE_PER_TOPIC.mul_f64(self.ops.view.topic_count() as f64);

        // A topic whose retention was shortened is checked promptly, and so is a remedy.
        let news = async {
            sleep(pause).await;
            tokio::select! {
                _ = topics_changed.changed() => {}
                () = sleep(REFUSING_INTERVAL), if self.is_refusing() => {}
            }
        };
        let regular = async {
            sleep(AFTER_CHANGE).await;
            tokio::select! {
                biased;
                _ = timeout(INTERVAL, news) => {}
                () = self.ops.replica.disk.shortage() => {}
            }
        };

        // A flood must be stopped before it has taken the room of the other topics.
        tokio::select! {
            () = regular => {}
            () = self.log_reaches_measure(pause), if self.measure_at != NEVER => {}
        }
    }

    async fn log_reaches_measure(&self, pause: Duration) {
        sleep(pause.max(GROWTH_INTERVAL)).await;
        while let Some(left) = self.measure_at.0.checked_sub(self.ops.replica.log_end().0) {
            let earliest = Duration::from_secs_f64(left as f64 / MAX_BYTES_PER_SECOND);
            sleep(earliest.clamp(GROWTH_INTERVAL, INTERVAL)).await;
        }
    }

    /// Runs one round. Returns whether work may be left.
    async fn round(&mut self) -> Result<bool, Error> {
        let mut round = self.begin_round().await;
        self.ops.find_rejected(&mut round.topics).await?;

        // 1. Delete what has expired or exceeds its topic's limit, so that no more is evicted than
        // necessary. The refusals below must be decided even if a full log takes no command.
        let mut reasons = Reasons::default();
        let trimmed = self.trim_topics(&round, &mut reasons).await;

        // 2. Compare the log with its limits, and stop the topics that must not grow.
        let log = Log::of(&self.ops.view);
        let disks = self.disks();
        let shortage = log.shortage(round.log_limit, disks);
        self.measure_at = self.measure_at.min(log.cramped_from(disks).unwrap_or(NEVER));
        let backlog_limit = disks.capacity.and_then(|capacity| log.backlog_limit(capacity));
        let step = self.plan(&round, &log, shortage, backlog_limit, &mut reasons).await?;
        self.ops.replica.refusals.set(reasons);

        // 3. Take one step, and measure again before the next.
        if self.free_space(&round, &log, step).await? {
            return Ok(true);
        }

        // 4. Clean up the oldest segments if they are nearly empty, and the topics that nobody owns.
        let mut more = trimmed?;
        more |= relocate::relocate_oldest(&self.ops, shortage.is_some(), self.measure_at).await?;
        if !self.is_paused {
            more |= self.orphans.remove(&self.ops, &round.topics).await?;
        }

        Ok(more)
    }

    async fn begin_round(&mut self) -> Round {
        // The limits are those of a majority, so that a typo in this node's file deletes nothing.
        let in_force = self.ops.replica.confirmed_limits().await;
        self.set_paused(in_force.get(DeletionLimit::Paused) > 0);
        let (settings, topics) = self.limits.update(&self.ops, &in_force).await;

        let existing: HashSet<&Topic> = topics.iter().map(|limits| &limits.topic).collect();
        self.heads.retain(|topic, _| existing.contains(topic));

        // Size limits are checked at each new segment.
        let has_size_limit =
            settings.bytes > 0 || topics.iter().any(|limits| limits.retention.bytes > 0);
        let next_segment = self.ops.view.read(|state| state.last_segment() + state.segment());
        self.measure_at = if has_size_limit { next_segment } else { NEVER };

        // A pause lifts every limit except that of the disks.
        let view = &self.ops.view;
        let now = if self.is_paused { Timestamp(0) } else { view.clock().retention_time() };
        let log_limit = if self.is_paused { 0 } else { self.limit_with_traces(settings.bytes) };
        let lacks_tier = in_force.get(DeletionLimit::TierUrl) > 0 && view.tier.is_none();

        Round { rules: Rules { settings, now }, topics, log_limit, lacks_tier }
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

    /// Raises `log.retention_bytes` by the size of the traces, so that they evict no message. Brokers
    /// stop writing them at an eighth of it, but clients do not.
    fn limit_with_traces(&self, limit: u64) -> u64 {
        let traces = self.ops.view.retained_of(&trace_topic()).bytes;
        limit.saturating_add(traces.min(limit / 4))
    }

    fn is_refusing(&self) -> bool {
        !self.ops.replica.refusals.is_empty()
    }

    /// Applies the limits of each topic. Returns whether more may be left to delete.
    async fn trim_topics(&mut self, round: &Round, reasons: &mut Reasons) -> Result<bool, Error> {
        let mut more = false;
        let mut holds = BTreeMap::new();
        for limits in &round.topics {
            // Most topics need no proposal, and thousands would hold up this thread.
            tokio::task::consume_budget().await;

            let (has_more, overdue) = self.expire_topic(limits, &round.rules).await?;
            more |= has_more;
            if !overdue.is_empty() {
                holds.insert(limits.topic.clone(), overdue);
            }

            // The topic's own size limit counts only the messages that are still left.
            if !self.is_paused {
                more |= self.limit_topic(limits, reasons).await?;
            }
        }
        self.ops.holds.set(holds);

        Ok(self.expire_parked(round).await? || more)
    }

    /// Deletes the messages whose time is over. Returns whether more may be left, and the consumer
    /// groups that keep others from expiring.
    async fn expire_topic(
        &mut self,
        limits: &TopicLimits,
        rules: &Rules,
    ) -> Result<(bool, Vec<Hold>), Error> {
        let TopicLimits { topic, protection, .. } = limits;
        let heads = self.heads.entry(topic.clone()).or_default();

        // A missing limit becomes time 0, which no message precedes.
        let expiry = rules.bounds(topic, limits.retention.ms);
        let bounds = expiry.unwrap_or_default();
        let idle_before =
            limits.lite_expiration_s.map(|seconds| rules.now.minus(Duration::from_secs(seconds)));

        let trim = Trim { topic, protection, bounds, cause: EvictionCause::Time };
        let mut trimmed = trim.lite_topics(&self.ops, idle_before).await?;
        if expiry.is_some() {
            trimmed |= trim.queues(&self.ops, heads).await?;
        }

        let mut overdue = Vec::new();
        if trimmed.is_held {
            let due_before = bounds.keep_since.max(idle_before.unwrap_or_default());
            overdue = self.ops.backlogs(limits, heads).await?;
            overdue.retain(|hold| hold.oldest < due_before);
        }
        Ok((trimmed.has_more, overdue))
    }

    /// Evicts the messages that exceed the topic's size limit, and refuses the topic if its backlog
    /// alone does. Returns whether more may be left to evict.
    async fn limit_topic(
        &mut self,
        limits: &TopicLimits,
        reasons: &mut Reasons,
    ) -> Result<bool, Error> {
        let ops = &self.ops;
        let topic = &limits.topic;
        let limit = limits.retention.bytes;
        if limit == 0 {
            return Ok(false);
        }
        let bytes = ops.view.read(|state| state.topic_bytes(topic));
        let Some(excess) = rules::excess(bytes, limit) else { return Ok(false) };

        // The oldest messages go first, whichever queues they are in.
        let heads = self.heads.entry(topic.clone()).or_default();
        let survey = Survey::of(&ops.view, limits, heads).await?;
        let end_of = |queue| survey.evictable.get(&queue).copied().unwrap_or(QueueOffset(0));
        let most = usize::try_from(MAX_MESSAGES_PER_COMMAND).expect("it is small");
        let ends = ops.view.read(|state| state.oldest_of(topic, excess, most, end_of));
        let ends = ends.map_err(|failure| error::store(&failure))?;

        // Once the consumers are caught up with, the next round can wait for them.
        let more = ends.iter().any(|(queue, end)| *end < end_of(*queue))
            || limits.protection.expires_unread && !ends.is_empty();
        expire(ops, topic, ends, Some(EvictionCause::Size)).await?;

        let is_over = ops.view.read(|state| state.topic_bytes(topic)) > limit;
        if is_over && limits.may_be_refused() && survey.backlog_of(bytes) > limit {
            let backlog = ops.describe_backlog(limits, &survey, heads).await?;
            let reason = format!("{}; {backlog}", refusal::topic_limit(limits));
            reasons.by_topic.insert(topic.clone(), reason.into());
        }
        Ok(more)
    }

    /// Deletes the transactions that have been parked for their topic's retention time, if the topic
    /// gives up its unread messages. Returns whether more may be left.
    async fn expire_parked(&self, round: &Round) -> Result<bool, Error> {
        let view = &self.ops.view;
        let expiring = round.topics.iter().filter(|limits| limits.protection.expires_unread);
        let retention_ms: HashMap<&Topic, u64> =
            expiring.map(|limits| (&limits.topic, limits.retention.ms)).collect();
        if retention_ms.is_empty() || view.unresolved().parked == 0 {
            return Ok(false);
        }

        let until = |topic: &Topic| round.rules.parked_until(topic, *retention_ms.get(topic)?);
        let transactions = view.parked_before(MAX_TRANSACTIONS_PER_COMMAND, until);
        if transactions.is_empty() {
            return Ok(false);
        }

        info!(count = transactions.len(), "parked transactions expired");
        let command = Command::ExpireTransactions(ExpireTransactions { transactions });
        self.ops.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await?;
        Ok(true)
    }

    fn disks(&mut self) -> Disks {
        let replica = &self.ops.replica;
        let disk = &replica.disk;
        let sizes = self.sizes.as_reported(replica.log_bytes(), Instant::now());
        let (least, most) = sizes.into_inner();
        let room = disk.room();

        // The reports do not say how large the log was, so they only bound this node's own figure.
        let within_reports =
            |own: u64| own.clamp(room.saturating_add(least), room.saturating_add(most));
        Disks {
            excess: disk.excess(),
            room,
            // Otherwise one shortage would be evicted for twice.
            log_bytes: most,
            capacity: disk.log_capacity().map(within_reports),
            working_room: disk.working_room(disk.space()),
        }
    }

    /// Chooses the step against a shortage, and adds the topics that must not grow to `reasons`.
    async fn plan(
        &mut self,
        round: &Round,
        log: &Log,
        shortage: Option<Shortage>,
        backlog_limit: Option<BacklogLimit>,
        reasons: &mut Reasons,
    ) -> Result<Option<(Shortage, Step)>, Error> {
        let ops = Arc::clone(&self.ops);
        let to_free = self.compaction_run.extend(log, shortage);
        self.is_evicting &= to_free.is_some();
        self.is_exhausted &= shortage.is_some();
        self.is_stuck &= shortage.is_some();
        let is_full = ops.replica.disk.is_full();

        // 1. All retained messages are an upper bound of the backlogs, and need no survey.
        let exceeds_limit = |bytes| backlog_limit.is_some_and(|limit| bytes > limit.bytes);
        if to_free.is_none() && !is_full && !exceeds_limit(log.live_bytes()) {
            self.measure_again(backlog_limit, log.live_bytes());
            return Ok(None);
        }

        let backlogs = ops.survey_backlogs(&round.topics, &mut self.heads).await?;
        let staying = backlogs.iter().filter(|backlog| !backlog.is_tiered);
        let backlog_bytes = staying.map(|backlog| backlog.bytes).sum();
        self.measure_again(backlog_limit, backlog_bytes);

        // 2. Choose what to free.
        let oldest = backlogs.iter().filter_map(|backlog| backlog.survey.oldest_removable).min();
        let cost_of = |base| ops.view.read(|state| state.relocation_bytes(base));
        let next_step = |to_free| log.next_step(to_free, oldest, cost_of, &self.failed_compactions);
        let step = to_free.map(|to_free| (to_free, next_step(to_free)));
        if let Some((to_free, step)) = step {
            self.compaction_run.follow(log, to_free, step);
        }

        // 3. Other topics' evictions go on beside a refusal, so it lasts to the shortage's end.
        let needed_step = shortage.and(step).map(|(_, step)| step);
        self.is_exhausted |= matches!(needed_step, Some(Step::Refuse(_)));
        self.is_stuck |= needed_step == Some(Step::Refuse(None));
        let exhausted = shortage.filter(|_| self.is_exhausted);
        let is_cramped = shortage.is_some_and(|shortage| shortage.is_cramped);
        let is_crowded = exceeds_limit(backlog_bytes) || self.is_stuck && is_cramped;
        let is_overrun = shortage.is_some_and(|shortage| shortage.is_overrun);
        if exhausted.is_none() && !is_crowded && !is_overrun && !is_full {
            return Ok(step);
        }

        // 4. On a disk, `log.disk_full` stops the backlogs of less than a segment.
        let segment_size = log.segment_size;
        let room = exhausted.map_or(u64::MAX, |shortage| shortage.room);
        let is_size = exhausted.is_some_and(|shortage| shortage.cause == EvictionCause::Size);
        let (limit, room) = if is_size && !is_full {
            (refusal::log_limit(round.rules.settings.bytes), room)
        } else {
            (ops.replica.disk_shortage(), room.max(segment_size))
        };
        let scarcity = Scarcity { limit, room, is_crowded, is_overrun, is_full, segment_size };
        ops.refuse(&backlogs, scarcity, &mut self.heads, reasons).await?;

        Ok(step)
    }

    /// Has the next round begin before backlogs of this size can pass their limit.
    fn measure_again(&mut self, limit: Option<BacklogLimit>, backlog_bytes: u64) {
        let Some(limit) = limit else { return };
        let offset = self.ops.replica.log_end().0.saturating_add(limit.safe_growth(backlog_bytes));
        self.measure_at = self.measure_at.min(LogOffset(offset));
    }

    /// Takes a step against a shortage, or without one releases old dead segments. Returns whether it
    /// may have freed space.
    async fn free_space(
        &mut self,
        round: &Round,
        log: &Log,
        step: Option<(Shortage, Step)>,
    ) -> Result<bool, Error> {
        // Tiered topics are offloaded, and the others wait for that: until then no segment is freed.
        let evict_before = match step {
            Some((_, Step::Evict(time))) if !round.lacks_tier => Some(time),
            Some(_) | None => None,
        };
        let evict_before =
            pressure::offload_first(&self.ops.view, &round.topics, evict_before).await?;

        if matches!(step, None | Some((_, Step::Refuse(None)))) {
            self.failed_compactions.clear();
        }

        // A disk can be full without a shortage, if `log.disk_high` is 100. No dead segment waits then.
        let is_full = self.ops.replica.disk.is_full();
        let now = if is_full { Timestamp(u64::MAX) } else { self.ops.view.now() };
        match step {
            None => match log.routine_release(now) {
                Some(below) => self.release(below).await.map(|()| false),
                None => Ok(false),
            },
            Some((_, Step::Release(below))) => self.release(below).await.map(|()| true),
            Some((_, Step::Compact(base) | Step::Refuse(Some(base)))) => {
                let pace =
                    Pace { until: self.measure_at, is_dense: self.compaction_run.is_active() };
                let moved = relocate::compact(&self.ops, base, pace).await;
                if !matches!(moved, Ok(1..)) {
                    self.failed_compactions.insert(base);
                }
                Ok(moved? > 0)
            }
            Some((shortage, Step::Evict(_))) => match evict_before {
                Some(before) => self.evict(round, shortage.cause, before).await,
                None => Ok(false),
            },
            Some((_, Step::Refuse(None))) => Ok(false),
        }
    }

    async fn release(&self, below: LogOffset) -> Result<(), Error> {
        let command = Command::ReleaseSegments(ReleaseSegments { below });
        self.ops.replica.administer(&command, Instant::now() + PROPOSAL_TIMEOUT).await
    }

    /// Evicts the consumed messages that entered their queues before a time. Returns whether there
    /// were any.
    async fn evict(
        &mut self,
        round: &Round,
        cause: EvictionCause,
        before: Timestamp,
    ) -> Result<bool, Error> {
        if !std::mem::replace(&mut self.is_evicting, true) {
            let limit = match cause {
                EvictionCause::Disk => "log.disk_high of a majority",
                EvictionCause::Size | EvictionCause::Time => "log.retention_bytes",
            };
            warn!(
                "{limit} exceeded; deleting the oldest messages before they expire, as far as they are consumed or given up"
            );
        }

        let bounds = ExpiryBounds { keep_since: before, first_before: before };
        let mut trimmed = Trimmed::default();
        for limits in &round.topics {
            let TopicLimits { topic, protection, .. } = limits;
            let trim = Trim { topic, protection, bounds, cause };

            // The queues of a tiered topic are spared, since their old messages have been offloaded.
            if !limits.is_tiered(&self.ops.view) {
                trimmed |=
                    trim.queues(&self.ops, self.heads.entry(topic.clone()).or_default()).await?;
            }
            trimmed |= trim.lite_topics(&self.ops, None).await?;
        }

        Ok(trimmed.has_deleted)
    }
}
