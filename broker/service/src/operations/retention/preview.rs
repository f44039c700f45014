//! Counts the unread messages that new retention limits would delete.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Instant};

use gateway_core::run_blocking;
use proto::admin::error::Fate;
use proto::admin::{self, LiveSetting, PreviewRetentionRequest, PreviewRetentionResponse};
use proto::clock::millis;
use proto::lite::is_lite;
use proto::{QueueId, QueueOffset, Timestamp, Topic};
use tokio::sync::Semaphore;

use super::RetentionOps;
use super::limits::{LOG_BYTES_KEY, default_time_key};
use super::protection::Protection;
use super::rules::{self, Rules};
use super::space::{Disks, Log};
use crate::machine::{ExpiryBounds, State};
use crate::replica::{Error, error};
use crate::store;

/// A size limit is counted exactly for a topic with at most this many messages and queues: that
/// count reads every entry while it blocks applying.
const EXACT_MESSAGES: u16 = 16_384;
const EXACT_QUEUES: usize = 1024;

/// Previews take turns. The access point's timeout bounds the wait.
pub(super) static PREVIEWS: Semaphore = Semaphore::const_new(1);

/// The messages of a topic that would be deleted.
#[derive(Default)]
pub(super) struct Cutoffs {
    pub(super) age: Option<ExpiryBounds>,
    /// Whether `age` is that of an eviction, which spares more than an expiry.
    pub(super) is_eviction: bool,
    /// Lite topics whose last message is older.
    pub(super) idle_before: Option<Timestamp>,
    /// The size limit; 0 is unlimited.
    pub(super) bytes: u64,
}

impl RetentionOps {
    /// `log.expire_unread` as it will be once no grace period delays it. It reads all settings.
    pub(super) fn will_expire_all_unread(&self) -> bool {
        self.replica.retention_with(&self.view.live_settings()).expires_unread
    }

    pub(crate) async fn preview_retention(
        self: &Arc<Self>,
        request: PreviewRetentionRequest,
        deadline: Instant,
    ) -> Result<PreviewRetentionResponse, Error> {
        self.replica.catch_up(deadline).await?;
        let ops = Arc::clone(self);
        let turn = PREVIEWS.acquire().await;
        run_blocking(move || {
            let _turn = turn;
            let topics = match &request.setting {
                Some(setting) if request.topic.is_empty() => of_setting(&ops, setting),
                _ => vec![of_topic(&ops, &request)?],
            };
            count(&ops, topics, deadline).map_err(|failure| error::store(&failure))
        })
        .await
    }
}

fn of_topic(
    ops: &RetentionOps,
    request: &PreviewRetentionRequest,
) -> Result<(Topic, Cutoffs), Error> {
    let topic: Topic = request.topic.parse()?;
    let rules = Rules { settings: ops.replica.tunables().retention, now: ops.view.now() };
    let idle_ms = request
        .lite_expiration_s
        .filter(|seconds| *seconds > 0)
        .map(|seconds| u64::from(seconds) * 1000);
    let cutoffs = Cutoffs {
        age: request.ms.and_then(|ms| rules.bounds(&topic, ms)),
        idle_before: idle_ms.map(|ms| Timestamp(rules.now.0.saturating_sub(ms))),
        bytes: request.bytes.unwrap_or(0),
        is_eviction: false,
    };
    Ok((topic, cutoffs))
}

fn of_setting(ops: &RetentionOps, setting: &LiveSetting) -> Vec<(Topic, Cutoffs)> {
    let view = &ops.view;
    let config = ops.replica.effective_config();
    let mut live = view.live_settings();
    // The change itself will be refused.
    if config.check(&live, &setting.key, setting.value.as_deref()).is_err() {
        return Vec::new();
    }
    live.remove(&setting.key);
    live.extend(setting.value.clone().map(|value| (setting.key.clone(), value)));
    let settings = ops.replica.retention_with(&live);
    let log = Log::of(view);
    let shortage = log.shortage(settings.bytes, Disks::default());
    let evicted_before =
        shortage.and_then(|shortage| log.eviction_time(shortage.bytes_to_free, Timestamp(0)));
    let rules = Rules { settings, now: view.now() };
    let affected = view.topic_retentions().into_iter().filter_map(|(topic, own)| {
        let age = match setting.key.as_str() {
            LOG_BYTES_KEY
                if view.is_tiered(&topic, rules::retention_time(&settings, &topic, own.ms)) =>
            {
                None
            }
            LOG_BYTES_KEY => {
                evicted_before.map(|time| ExpiryBounds { keep_since: time, first_before: time })
            }
            key if own.ms == 0 && key == default_time_key(&topic) => rules.bounds(&topic, 0),
            _ => None,
        };
        let is_eviction = setting.key == LOG_BYTES_KEY;
        age.is_some().then(|| (topic, Cutoffs { age, is_eviction, ..Cutoffs::default() }))
    });
    affected.collect()
}

/// Locks the state for one queue at a time.
fn count(
    ops: &RetentionOps,
    topics: Vec<(Topic, Cutoffs)>,
    deadline: Instant,
) -> Result<PreviewRetentionResponse, store::Error> {
    let view = &ops.view;
    let mut response =
        PreviewRetentionResponse { grace_ms: millis(ops.retention_grace()), ..Default::default() };
    let expires_all = ops.will_expire_all_unread();
    for (topic, cutoffs) in topics {
        let queues = view.read(|state| queues_of(state, &topic));
        let protection = view.read(|state| Protection::configured(state, &topic, expires_all));
        let by_size = view.read(|state| SizeCut::of(state, &topic, cutoffs.bytes, &protection))?;
        response.is_estimate |= matches!(by_size, SizeCut::Share { .. });

        for queue in queues {
            if Instant::now() >= deadline {
                let message = "counting timed out".to_owned();
                response.error = Some(admin::Error {
                    fate: Fate::NotDone.into(),
                    message,
                    ..Default::default()
                });
                return Ok(response);
            }
            let unread = view.read(|state| {
                let end = deleted_below(state, &topic, queue, &cutoffs, &by_size, &protection)?;
                Ok::<_, store::Error>(
                    end.map_or(0, |end| state.most_unread(&topic, &[(queue, end)])),
                )
            })?;
            if unread > 0 {
                *response.unread.entry(topic.to_string()).or_default() += unread;
            }
        }
    }
    Ok(response)
}

pub(super) fn queues_of(state: &State, topic: &Topic) -> Vec<QueueId> {
    state.topic(topic).into_iter().flat_map(|known| known.queues_from(QueueId(0))).collect()
}

/// The messages that a size limit evicts.
pub(super) enum SizeCut {
    Nothing,
    /// The messages below an offset in each queue.
    Exact(BTreeMap<QueueId, QueueOffset>),
    /// About the oldest `part / whole` of each queue.
    Share {
        part: u64,
        whole: u64,
    },
}

impl SizeCut {
    pub(super) fn of(
        state: &State,
        topic: &Topic,
        limit: u64,
        protection: &Protection,
    ) -> Result<Self, store::Error> {
        // Only messages that are given up can be evicted unread.
        if !protection.expires_unread && protection.expiring_groups.is_empty() {
            return Ok(Self::Nothing);
        }

        let bytes = state.topic_bytes(topic);
        let Some(excess) = rules::excess(bytes, limit).filter(|_| limit > 0) else {
            return Ok(Self::Nothing);
        };

        let local = state.retained_of(topic);
        if local.bytes < state.stored_bytes(topic)
            || local.references > u64::from(EXACT_MESSAGES)
            || queues_of(state, topic).len() > EXACT_QUEUES
        {
            return Ok(Self::Share { part: excess, whole: bytes });
        }

        let ends =
            state.oldest_of(topic, excess, EXACT_MESSAGES.into(), |_| QueueOffset(u64::MAX))?;
        Ok(Self::Exact(ends.into_iter().collect()))
    }

    fn end(&self, queue: QueueId, held: &Range<QueueOffset>) -> Option<QueueOffset> {
        match self {
            Self::Nothing => None,
            Self::Exact(ends) => ends.get(&queue).copied(),
            Self::Share { part, whole } => {
                let messages = held.end.0 - held.start.0;
                let oldest =
                    (u128::from(messages) * u128::from(*part)).div_ceil(u128::from(*whole));
                Some(QueueOffset(held.start.0 + u64::try_from(oldest).unwrap_or(messages)))
            }
        }
    }
}

/// The end of a queue's messages that are too old, or are evicted.
pub(super) fn deleted_below(
    state: &State,
    topic: &Topic,
    queue: QueueId,
    cutoffs: &Cutoffs,
    by_size: &SizeCut,
    protection: &Protection,
) -> Result<Option<QueueOffset>, store::Error> {
    let Some(held) = state.topic(topic).and_then(|topic| topic.offsets(queue)) else {
        return Ok(None);
    };

    let mut old = None;
    if let Some(before) = cutoffs.idle_before.filter(|_| is_lite(queue))
        && state.older_than(topic, queue, before, u64::MAX)? == Some(held.end)
    {
        old = Some(held.end);
    } else if let Some(age) = cutoffs.age
        && state.older_than(topic, queue, age.first_before, 1)?.is_some()
    {
        old = state.older_than(topic, queue, age.keep_since, u64::MAX)?;
    }

    let oversized = by_size.end(queue, &held);
    if old.is_none() && oversized.is_none() {
        return Ok(None);
    }

    let evictable = protection.eviction_end(state, topic, queue)?;
    let expirable =
        if cutoffs.is_eviction { evictable } else { protection.expiry_end(state, topic, queue) };
    let evicted = oversized.map(|end| end.min(evictable));
    Ok(old.map(|end| end.min(expirable)).max(evicted))
}
