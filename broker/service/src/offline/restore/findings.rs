//! Warnings about a restored state: the messages that it lacks, and those about to expire.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use proto::clock::millis;
use proto::{QueueId, Timestamp};
use raft::LogOffset;
use raftmq_backup::format_time;

use crate::machine::{Reference, ReferenceCursor, State, timers};
use crate::operations::retention::protection::Protection;
use crate::operations::retention_time;
use crate::replica::tunables::tunables;
use crate::settings::EffectiveConfig;
use crate::settings::deletion::DeletionLimit;
use crate::store;

/// Consumers are assumed to catch up within this time after a restore.
const CATCH_UP_TIME: Duration = Duration::from_hours(1);
const SCAN_BATCH: usize = 4096;

/// A line for each run of offsets, delayed message and half message in the sorted ranges.
pub(super) fn lost_messages(
    state: &State,
    lost: &[Range<LogOffset>],
) -> Result<Vec<String>, store::Error> {
    let first_after = |at: LogOffset| lost.get(lost.partition_point(|range| range.end <= at));
    let mut offsets = BTreeMap::<_, BTreeSet<u64>>::new();
    let mut lines = Vec::new();
    for (base, _) in state.live_segments() {
        let is_affected =
            first_after(base).is_some_and(|range| range.start < base + state.segment());
        let mut cursor = if is_affected { ReferenceCursor::BEGIN } else { ReferenceCursor::Done };
        while cursor != ReferenceCursor::Done {
            let (mut found, next) = state.references_in(base, cursor, SCAN_BATCH)?;
            found.retain(|finding| {
                first_after(finding.position).is_some_and(|range| range.start <= finding.position)
            });
            for message in found {
                match message.reference {
                    Reference::Entry { topic, queue, offset } => {
                        offsets.entry((topic, queue)).or_default().insert(offset.0);
                    }
                    Reference::Half(number) => {
                        lines.extend(state.transaction(number).map(|half| {
                            format!(
                                "lost: topic {}, a half message of {}",
                                half.topic,
                                format_time(half.born)
                            )
                        }));
                    }
                    Reference::Timer(id) => {
                        lines.extend(timers::keys::timer::get(&*state.store(), id)?.map(|timer| {
                            let topic = state.catalog.topics.get(timer.topic).name();
                            let due = format_time(id.due);
                            format!("lost: topic {topic}, a delayed message due at {due}")
                        }));
                    }
                }
            }
            cursor = next;
        }
    }
    for ((topic, queue), offsets) in offsets {
        let lite = state.topic(&topic).and_then(|topic| topic.lite().get(queue));
        let place =
            lite.map_or(format!("queue {queue}"), |lite| format!("lite topic {}", lite.name));
        for run in Vec::from_iter(offsets).chunk_by(|a, b| a + 1 == *b) {
            let first = run[0];
            let last = run[run.len() - 1];
            lines.push(format!("lost: topic {topic}, {place}, offsets {first} to {last}"));
        }
    }
    Ok(lines)
}

/// A line if tiered objects of this restore point may have been deleted since.
pub(super) fn outdated_objects(
    state: &State,
    config: &EffectiveConfig,
    now: Timestamp,
) -> Option<String> {
    let objects = state.tier.live_objects();
    let url = &state.tier.header.url;
    (objects > 0 && state.log_time().plus(config.config.backup.keep) < now).then(|| format!(
"this restore point is older than backup.keep, so some of its {objects} objects at {url} \
             may have been deleted; run mqadmin verifyTier --quick after the start"))
}

/// The settings with the backup's retention times, where those are longer.
fn with_inherited_times(state: &State, config: &EffectiveConfig) -> EffectiveConfig {
    let longer = |limit: DeletionLimit, own: Duration| {
        let agreed = state.catalog.agreed_limits.as_ref();
        let inherited = agreed.and_then(|agreed| agreed.limits.get(limit.key()));
        let inherited =
            inherited.filter(|inherited| limit.is_shorter(millis(own), inherited.value));
        inherited.map_or(own, |inherited| Duration::from_millis(inherited.value))
    };

    let mut config = config.clone();
    let log = &mut config.config.log;
    log.retention_time = longer(DeletionLimit::RetentionTime, log.retention_time);
    log.dead_letter_retention_time =
        longer(DeletionLimit::DeadLetterTime, log.dead_letter_retention_time);
    config
}

/// A line for each topic whose retention time is about to remove unread messages.
pub(super) fn expiring_messages(
    state: &State,
    config: &EffectiveConfig,
    now: Timestamp,
) -> Result<Vec<String>, store::Error> {
    let live = state.live_settings().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let config = &with_inherited_times(state, config);
    let settings = tunables(&config.overridden(&live.collect()).config).retention;
    let mut lines = Vec::new();
    for topic in state.topics().filter(|_| !config.config.log.retention_paused) {
        let name = topic.name();
        let Some(ms) = retention_time(&settings, name, topic.retention().ms) else { continue };
        let since = Timestamp(now.plus(CATCH_UP_TIME).0.saturating_sub(ms));
        let protection = Protection::configured(state, name, settings.expires_unread);
        let mut ends = Vec::new();
        for queue in topic.queues_from(QueueId(0)) {
            let old = state.older_than(name, queue, since, u64::MAX)?;
            ends.extend(old.map(|end| (queue, end.min(protection.expiry_end(state, name, queue)))));
        }
        if let count @ 1.. = state.most_unread(name, &ends) {
            lines.push(format!(
                "topic {name}: retention expires {count} unread messages at the start or within an \
                 hour; to read them, start every replica with --set log.retention_paused=true"
            ));
        }
    }
    Ok(lines)
}
