//! Removes the retry and dead-letter topics of deleted consumer groups, once they are empty.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::ErrorChain;
use proto::remoting::retrying_group;
use proto::{ConsumerGroup, Timestamp, Topic};
use tracing::{debug, info};

use super::RetentionOps;
use super::expire::{MAX_CONCURRENT, PROPOSAL_TIMEOUT};
use super::limits::TopicLimits;
use crate::machine::dead_letters::commands::DEAD_LETTER_PREFIX;
use crate::machine::{Command, RemoveDrainedTopic, State, dead_letter_topic};
use crate::operations::catalog::AUTO_CREATED_VERSION;
use crate::replica::Error;

/// How long a topic must be an orphan, in log time. A retry topic is created just before its first
/// retry, and a new leader learns of a reader only when its long poll ends.
const GRACE: Duration = Duration::from_mins(1);
/// Topics removed in one round, so that expiry does not wait for thousands.
const MAX_PER_ROUND: usize = 256;

/// The orphans of the last round, each with the log time at which this leader first saw it.
#[derive(Debug, Default)]
pub(super) struct Orphans(HashMap<Topic, Timestamp>);

impl Orphans {
    /// Removes the topics that have been orphans for all of [`GRACE`]. Returns whether more are
    /// due.
    pub(super) async fn remove(
        &mut self,
        ops: &RetentionOps,
        topics: &[TopicLimits],
    ) -> Result<bool, Error> {
        // The map is replaced, so a topic that was used in between starts its grace period again.
        let now = ops.view.now();
        let found = find(ops, topics).await;
        let first_seen = |topic: &Topic| self.0.get(topic).copied().unwrap_or(now);
        self.0 = found.into_iter().map(|topic| (topic.clone(), first_seen(&topic))).collect();

        // Those beyond the limit stay in the map, and are still due in the next round.
        let past_grace = self.0.extract_if(|_, since| since.plus(GRACE) <= now);
        let due: Vec<Topic> = past_grace.map(|(topic, _)| topic).take(MAX_PER_ROUND).collect();
        let has_more = due.len() == MAX_PER_ROUND;

        let removals = stream::iter(due).map(|topic| remove(ops, topic));
        removals.buffer_unordered(MAX_CONCURRENT).try_collect::<()>().await?;
        Ok(has_more)
    }
}

/// The orphans that no connected client uses.
async fn find(ops: &RetentionOps, topics: &[TopicLimits]) -> Vec<Topic> {
    let mut found = Vec::new();
    for TopicLimits { topic, .. } in topics {
        tokio::task::consume_budget().await;
        if let Some(group) = owner(topic)
            && ops.view.read(|state| is_orphan(state, topic, &group))
        {
            found.push((topic.clone(), group));
        }
    }
    if found.is_empty() {
        return Vec::new();
    }
    // A reader may keep its own offset, and would skip messages if the topic came back.
    let used = ops.clients.consumer_names();
    let pulled = ops.clients.activity.topics_pulled_by(&used);
    found.retain(|(topic, group)| {
        !used.has_group(group) && !used.has_topic(topic) && !pulled.contains(topic)
    });
    found.into_iter().map(|(topic, _)| topic).collect()
}

/// The consumer group of a retry or dead-letter topic.
fn owner(topic: &Topic) -> Option<ConsumerGroup> {
    retrying_group(topic).or_else(|| topic.as_str().strip_prefix(DEAD_LETTER_PREFIX)?.parse().ok())
}

fn is_orphan(state: &State, topic: &Topic, group: &ConsumerGroup) -> bool {
    let Some(known) = state.topic(topic) else { return false };
    let is_deleted = state.group(group).is_none() || state.catalog.is_deleted_group(group);
    // An operator may prepare the topic of a consumer group that does not exist yet.
    let is_prepared = known.config().version != AUTO_CREATED_VERSION
        && known.heads().iter().all(|head| head.max.0 == 0);
    // The retry topic stays too, since a redrive puts the dead letters of classic consumers there.
    let has_dead_letters = !state.is_empty_topic(&dead_letter_topic(group));
    is_deleted && !is_prepared && !has_dead_letters && state.is_empty_topic(topic)
}

/// The command checks again that no message is waiting.
async fn remove(ops: &RetentionOps, topic: Topic) -> Result<(), Error> {
    let command = Command::RemoveDrainedTopic(RemoveDrainedTopic { topic: topic.clone() });
    match ops.replica.propose(&command, Instant::now() + PROPOSAL_TIMEOUT).await {
        Ok(_) => info!(%topic, "empty topic of a deleted consumer group removed"),
        Err(error @ Error::Rejected(_)) => {
            debug!(%topic, error = %ErrorChain(&error), "topic not removed");
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset, remoting::retry_topic};

    use super::*;
    use crate::machine::apply::script::{Script, config, group, put_topic, topic};
    use crate::machine::{DeleteGroup, Expire, Fire, Outcome, Retry, SendBack};

    /// Sends the first message back, as a retry or without a delay as a dead letter.
    fn send_back(script: &mut Script, delay_ms: Option<u64>) {
        let outcome = script.execute(Command::SendBack(SendBack {
            group: group(),
            topic: topic(),
            queue: QueueId(0),
            offset: QueueOffset(0),
            delay_ms,
            retry: Retry { reconsume_times: 1, origin_id: "id".parse().unwrap() },
            dedupe: None,
            key_hashes: Vec::new(),
        }));
        assert_eq!(outcome, Outcome::Done);
    }

    fn expire(script: &mut Script, topic: Topic) {
        script.execute(Command::Expire(Expire { topic, queue: QueueId(0), to: QueueOffset(9) }));
    }

    /// Whether the retry topic and the dead-letter topic are orphans.
    fn orphans(script: &Script) -> [bool; 2] {
        [retry_topic(&group()), dead_letter_topic(&group())].map(|topic| {
            assert_eq!(owner(&topic), Some(group()));
            is_orphan(&script.state, &topic, &group())
        })
    }

    fn with_group(retry_topic_version: u64) -> Script {
        let mut script = Script::with_messages(1);
        script.pops_range(0..1);
        script.execute(put_topic(retry_topic(&group()).as_str(), config(1, retry_topic_version)));
        script
    }

    fn delete_group(script: &mut Script) {
        script.execute(Command::DeleteGroup(DeleteGroup { group: group() }));
    }

    #[test]
    fn empty_topics_stay_as_long_as_their_consumer_group() {
        let mut script = with_group(AUTO_CREATED_VERSION);
        send_back(&mut script, None);
        expire(&mut script, dead_letter_topic(&group()));
        assert_eq!(orphans(&script), [false, false]);
        delete_group(&mut script);
        assert_eq!(orphans(&script), [true, true]);
    }

    #[test]
    fn a_dead_letter_keeps_both_topics_until_it_expires() {
        let mut script = with_group(AUTO_CREATED_VERSION);
        send_back(&mut script, None);
        delete_group(&mut script);
        assert_eq!(orphans(&script), [false, false]);
        expire(&mut script, dead_letter_topic(&group()));
        assert_eq!(orphans(&script), [true, true]);
    }

    #[test]
    fn a_retry_keeps_its_topic_while_it_waits_and_until_it_expires() {
        let mut script = with_group(7);
        send_back(&mut script, Some(100));
        delete_group(&mut script);
        assert!(!orphans(&script)[0]);
        script.at(100).execute(Command::Fire(Fire { most: 1 }));
        assert!(!orphans(&script)[0]);
        expire(&mut script, retry_topic(&group()));
        assert!(orphans(&script)[0]);
    }

    #[test]
    fn a_topic_that_an_operator_prepared_stays() {
        let mut script = with_group(7);
        delete_group(&mut script);
        assert!(!orphans(&script)[0]);
        assert_eq!(owner(&topic()), None);
    }
}
