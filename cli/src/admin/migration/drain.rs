//! Lists what a topic still has on one side.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use proto::admin::pending::Kind;

use super::{
    queues::{Lag, Position, Queues, Unmatched, total},
    rocketmq::pending::{Pending, Scans},
    topic::{Side, Topic},
};

/// What a command has read so far, so that each poll continues from there.
#[derive(Default)]
pub(super) struct Cache {
    pub(super) scans: Scans,
    pub(super) unmatched: Unmatched,
    /// The sum of a consumer group's offsets in RaftMQ when they were first read, by topic, consumer
    /// group and broker group.
    pub(super) first_offsets: BTreeMap<[String; 3], u64>,
    /// A consumer group may prove with its next commit that it reads RaftMQ.
    pub(super) awaits_commit: bool,
}

impl Topic<'_> {
    /// The unconsumed messages in a side's `queues`. See [`Position`] for `tolerated_from_ms`.
    pub(super) async fn backlog(
        &self,
        side: Side,
        queues: &Queues,
        tolerated_from_ms: Option<u64>,
        cache: &mut Cache,
    ) -> Result<Vec<String>> {
        let position = |offsets, filter| Position { offsets, filter, tolerated_from_ms };
        let mut readers = Vec::new();
        for group in self.groups().await? {
            let name = &group.name;
            let members = group.members(self.name);
            if group.broadcasts() {
                // They forget their offsets in closed queues.
                for member in members.iter().filter(|_| !self.is_finished()) {
                    let offsets =
                        group.running_info(self.old.client, member).await?.offsets(self.name);
                    let reader = format!("{} of the broadcasting group {name}", member.client_id);
                    readers.push((reader, position(offsets, group.filter(self.name))));
                }
            } else if side == Side::RocketMq {
                let offsets = queues.keys().filter_map(|queue| {
                    let source =
                        self.sources.iter().find(|source| source.broker.name == queue.0)?;
                    Some((queue.clone(), source.broker.committed(name, self.name, queue.1)?))
                });
                let note = match members {
                    [] => format!(", which {} (see --skipGroup)", group.absence()),
                    _ => String::new(),
                };
                readers.push((
                    format!("group {name}{note}"),
                    position(offsets.collect(), group.filter(self.name)),
                ));
            }
        }
        let mut has_groups = !self.old.groups_of(self.name).await?.is_empty();
        let mut lagging = BTreeSet::new();
        for host in self.hosts.iter().filter(|_| side == Side::RaftMq) {
            has_groups |= !host.subscriptions.is_empty();
            for pending in self.new.pending(&host.broker_name, self.name).await? {
                let is_awaited =
                    !pending.group.is_empty() && !self.skipped.contains(&pending.group);
                if pending.kind() == Kind::Unconsumed
                    && is_awaited
                    && lagging.insert(pending.group.clone())
                {
                    let offsets = self.new.committed(&pending.group, self.name).await?;
                    let filter =
                        self.new.group(&host.broker_name, &pending.group).await?.filter(self.name);
                    readers.push((format!("group {}", pending.group), position(offsets, filter)));
                }
            }
        }
        if !has_groups {
            let reader = "any group, since the topic has none (see --force)";
            readers.push((reader.to_owned(), Position::default()));
        }
        let mut left = Vec::new();
        for (reader, position) in readers {
            let Lag { count, error } =
                self.lag(side, queues, &position, &mut cache.unmatched).await;
            if count > 0 {
                let note = error.map(|error| format!(" (or fewer: {error:#})")).unwrap_or_default();
                left.push(format!("{count} messages are unconsumed by {reader}{note}"));
            }
        }
        Ok(left)
    }

    /// The half messages, delayed messages, retries and unacknowledged messages.
    pub(super) async fn pending(&self, side: Side, cache: &mut Cache) -> Result<Vec<String>> {
        let groups = self.groups().await?;
        let mut left = Vec::new();
        if side == Side::RocketMq {
            let concerns_it = |pending: &&Pending| match (&pending.topic, &pending.group) {
                (_, Some(group)) if self.skipped.contains(group) => false,
                (Some(topic), _) => topic == self.name,
                (None, Some(group)) => groups.iter().any(|own| own.name == *group),
                (None, None) => true,
            };
            let pending = &cache.scans.inventory(self.old).await.pending;
            return Ok(pending.iter().filter(concerns_it).map(Pending::to_string).collect());
        }
        for host in self.hosts {
            let broker = &host.broker_name;
            let mut pending = self.new.pending(broker, self.name).await?;
            pending.retain(|pending| matches!(pending.kind(), Kind::Delayed | Kind::Half));
            for group in &groups {
                pending.extend(self.new.pending(broker, &format!("%RETRY%{}", group.name)).await?);
            }
            left.extend(pending.iter().map(|pending| format!("{pending} on {broker}")));
        }
        Ok(left)
    }

    /// What is left in a finished topic's closed queues or waits for them, as after `--force`.
    /// `None` if they are as `finish` found them drained.
    pub(super) async fn stranded(&self, cache: &mut Cache) -> Result<Option<Vec<String>>> {
        let queues = self.queues(Side::RocketMq).await?;
        // The total is lower while a broker is down.
        if self.sources.is_empty() || self.record.drained_messages >= Some(total(&queues)) {
            return Ok(None);
        }
        let mut left = self.pending(Side::RocketMq, cache).await?;
        // Without a consumer group, `--force` is the only way to give up its messages.
        if !self.groups().await?.is_empty() {
            left.extend(self.backlog(Side::RocketMq, &queues, None, cache).await?);
        }
        Ok(Some(left))
    }
}
