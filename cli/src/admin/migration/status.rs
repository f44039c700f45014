//! Lists what keeps RocketMQ's brokers from being stopped. Changes nothing.

use anyhow::Result;
use proto::admin::topic_move::Stage;

use super::{
    check::Finding,
    drain::Cache,
    queues::on_broker,
    raftmq::NewCluster,
    report::Status,
    rocketmq::{broker::OldBroker, cluster::OldCluster},
    topic::{Side, Topic},
    traces,
};
use crate::admin::metadata::rocketmq_metadata::is_system_group;

/// Has the half messages whose transaction checks ran out.
const UNRESOLVED_TOPIC: &str = "TRANS_CHECK_MAX_TIME_TOPIC";

/// Whether every topic of RocketMQ is known, and finished.
pub(super) fn all_finished(old: &OldCluster<'_>, new: &NewCluster<'_>) -> bool {
    let is_finished = |name: &String| Topic::new(name, old, new, &[]).is_finished();
    old.unknown_brokers().is_empty()
        && !old.brokers.is_empty()
        && old.user_topics().union(&new.moved_topics()).all(is_finished)
}

pub(super) async fn left_to_do(topic: &Topic<'_>, cache: &mut Cache) -> Result<Vec<String>> {
    let stage = topic.record.stage();
    if stage == Stage::NotStarted {
        return Ok(vec!["it has not moved; run moveTopic finish".to_owned()]);
    }
    if topic.is_finished() {
        let mut left = match topic.stranded(cache).await? {
            None => topic.pending(Side::RocketMq, cache).await?,
            Some(left) if left.is_empty() => left,
            Some(left) => {
                [left, vec!["repeat moveTopic finish to reopen its queues".to_owned()]].concat()
            }
        };
        left.extend(topic.unproven_readers(cache).await?);
        return Ok(left);
    }
    if stage == Stage::Finished {
        return Ok(vec!["it is open in RocketMQ again; repeat moveTopic finish".to_owned()]);
    }
    topic.require_all_sources()?;
    let side = if stage.sends_to_raftmq() { Side::RocketMq } else { Side::RaftMq };
    topic.verify_routes(side, false).await?;
    let mut left = topic.backlog(side, &topic.queues(side).await?, None, cache).await?;
    left.extend(if stage <= Stage::Announced {
        topic.absent_consumers(side).await?
    } else {
        topic.pending(side, cache).await?
    });
    if stage == Stage::Switched {
        left.extend(topic.unproven_readers(cache).await?);
    }
    Ok(left)
}

impl Status {
    fn find(&mut self, blocks: bool, kind: &'static str, topic: Option<&String>, text: String) {
        self.findings.insert(Finding { blocks, kind, topic: topic.cloned(), text });
    }

    pub(super) fn add_unknown_brokers(&mut self, old: &OldCluster<'_>) {
        let mut reasons = old.unknown_brokers();
        if reasons.is_empty() && old.brokers.is_empty() {
            reasons
                .push("the NameServers list no RocketMQ broker; check rocketmq.namesrv".to_owned());
        }
        for reason in reasons {
            self.find(true, "brokers", None, reason);
        }
    }

    /// Notes the consumer groups that `finish` let stay before the end of a topic's queues.
    pub(super) async fn add_passed_over(&mut self, topic: &Topic<'_>) -> Result<()> {
        let queues = topic.queues(Side::RocketMq).await?;
        for broker in topic.sources.iter().map(|source| source.broker) {
            for group in broker.readers(topic.name) {
                let left = on_broker(&queues, &broker.name).into_iter().map(|((_, id), held)| {
                    let offset = broker.committed(group, topic.name, id).unwrap_or(0);
                    held.end.saturating_sub(offset.max(held.start))
                });
                if let count @ 1.. = left.sum::<u64>() {
                    let text = format!(
                        "group {group} leaves {count} messages on {}, by its filter or --skipGroup",
                        broker.name
                    );
                    self.find(false, "messages", Some(&topic.name.to_owned()), text);
                }
            }
        }
        Ok(())
    }

    /// Adds what the rows of the topics do not show.
    pub(super) async fn add_cluster_findings(
        &mut self,
        old: &OldCluster<'_>,
        new: &NewCluster<'_>,
        skipped: &[String],
        cache: &mut Cache,
    ) {
        for pending in &cache.scans.inventory(old).await.pending {
            let has_row =
                pending.topic.as_ref().is_some_and(|topic| self.topics.contains_key(topic));
            if !has_row && pending.group.as_ref().is_none_or(|group| !skipped.contains(group)) {
                self.find(true, "messages", pending.topic.as_ref(), pending.to_string());
            }
        }
        for group in skipped {
            self.find(false, "clients", None, format!("--skipGroup leaves out group {group}"));
        }
        if let Some(name) = traces::missing_topic(old, new) {
            let text = format!("only RocketMQ stores traces; run updateTopic -t {name} -w 1");
            self.find(true, "traces", None, text);
        }
        for broker in &old.brokers {
            if broker.is_enabled("autoCreateTopicEnable") {
                let text = format!(
                    "{} creates topics on use, so a new one can appear at any time; turn autoCreateTopicEnable off",
                    broker.name
                );
                self.find(false, "settings", None, text);
            }
            if let Err(error) = self.add_dead_letters(broker, skipped).await {
                self.find(true, "dead letters", None, format!("{}: {error:#}", broker.name));
            }
        }
    }

    /// They block only if a consumer group reads them.
    async fn add_dead_letters(&mut self, broker: &OldBroker<'_>, skipped: &[String]) -> Result<()> {
        let name = &broker.name;
        for (topic, config) in broker.topics() {
            if !topic.starts_with("%DLQ%") && topic != UNRESOLVED_TOPIC {
                continue;
            }
            let ranges = broker.ranges(topic, config.queues()).await?;
            let left_for = |group: Option<&str>| -> u64 {
                let from =
                    |id| group.and_then(|group| broker.committed(group, topic, id)).unwrap_or(0);
                ranges
                    .iter()
                    .map(|(id, held)| held.end.saturating_sub(from(*id).max(held.start)))
                    .sum()
            };
            if let count @ 1.. = left_for(None) {
                let text = format!("{count} in {topic} stay on {name}");
                self.find(false, "dead letters", None, text);
            }
            for group in broker.readers(topic) {
                let is_ignored = is_system_group(group).unwrap_or(false)
                    || skipped.iter().any(|name| name == group);
                if !is_ignored && let count @ 1.. = left_for(Some(group)) {
                    let text = format!(
                        "{count} on {name} are unconsumed by group {group} (see --skipGroup)"
                    );
                    self.find(true, "dead letters", Some(topic), text);
                }
            }
        }
        Ok(())
    }
}
