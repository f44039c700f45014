//! Lists what a topic still has on one side, and the consumers that do not read a side yet.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use anyhow::Result;
use proto::admin::pending::Kind;

use super::{
    rocketmq::pending::Scans,
    topic::{Access, Side, Topic},
};
use crate::admin::topics::topic::describe;

/// The offsets that each queue holds, by broker name and queue id.
pub(super) type Queues = BTreeMap<(String, u32), Range<u64>>;

/// Grows with every message that is stored.
pub(super) fn total(queues: &Queues) -> u64 {
    queues.values().map(|held| held.end).sum()
}

fn lag(queues: &Queues, offset: impl Fn(&(String, u32)) -> u64) -> u64 {
    queues.iter().map(|(queue, held)| held.end.saturating_sub(offset(queue).max(held.start))).sum()
}

impl Topic<'_> {
    pub(super) async fn queues(&self, side: Side) -> Result<Queues> {
        let mut queues = Queues::new();
        if side == Side::RaftMq {
            for queue in describe(self.new.session, &self.name.parse()?).await?.queues {
                queues.insert(
                    (queue.broker_name, queue.queue_id),
                    queue.min_offset..queue.max_offset,
                );
            }
            return Ok(queues);
        }
        for source in &self.sources {
            let count = source.config_for(Access::Original).queues();
            for (id, held) in source.broker.ranges(self.name, count).await? {
                queues.insert((source.broker.name.clone(), id), held);
            }
        }
        Ok(queues)
    }

    /// The unconsumed messages in a side's `queues`.
    pub(super) async fn backlog(&self, side: Side, queues: &Queues) -> Result<Vec<String>> {
        let mut lags = BTreeMap::<String, u64>::new();
        for group in self.groups().await? {
            let (name, members) = (&group.name, group.members(self.name));
            if group.broadcasts() {
                for member in members {
                    let offsets =
                        group.running_info(self.old.client, member).await?.offsets(self.name);
                    let lag = lag(queues, |queue| offsets.get(queue).copied().unwrap_or(0));
                    lags.insert(
                        format!("{} of the broadcasting group {name}", member.client_id),
                        lag,
                    );
                }
            } else if side == Side::RocketMq {
                let committed = |(broker, id): &(String, u32)| {
                    let source = self.sources.iter().find(|source| source.broker.name == *broker);
                    source.map_or(0, |source| source.broker.committed(name, self.name, *id))
                };
                let note =
                    if members.is_empty() { ", which is offline (see --skipGroup)" } else { "" };
                lags.insert(format!("group {name}{note}"), lag(queues, committed));
            }
        }
        let has_groups = !self.old.groups_of(self.name).await?.is_empty();
        let without_group = || "any group, since the topic has none (see --force)".to_owned();
        if side == Side::RaftMq {
            for host in self.hosts {
                for it in self.new.pending(&host.broker_name, self.name).await? {
                    let reader = match it.group.as_str() {
                        _ if it.kind() != Kind::Unconsumed || self.skipped.contains(&it.group) => {
                            continue;
                        }
                        "" if has_groups => continue,
                        "" => without_group(),
                        group => format!("group {group}"),
                    };
                    *lags.entry(reader).or_default() += it.count;
                }
            }
        } else if !has_groups {
            lags.insert(without_group(), lag(queues, |_| 0));
        }
        lags.retain(|_, lag| *lag > 0);
        Ok(lags
            .iter()
            .map(|(reader, lag)| format!("{lag} messages are unconsumed by {reader}"))
            .collect())
    }

    /// The half messages, delayed messages and retries.
    pub(super) async fn pending(&self, side: Side, scans: &mut Scans) -> Result<Vec<String>> {
        let (groups, mut left) = (self.groups().await?, Vec::new());
        let groups: Vec<_> = groups.iter().map(|group| group.name.as_str()).collect();
        if side == Side::RocketMq {
            for source in &self.sources {
                left.extend(scans.pending(source.broker, self.name, &groups).await?);
            }
            return Ok(left);
        }
        for host in self.hosts {
            let broker = &host.broker_name;
            let mut pending = self.new.pending(broker, self.name).await?;
            pending.retain(|it| matches!(it.kind(), Kind::Delayed | Kind::Half));
            for group in &groups {
                pending.extend(self.new.pending(broker, &format!("%RETRY%{group}")).await?);
            }
            left.extend(pending.iter().map(|it| format!("{it} on {broker}")));
        }
        Ok(left)
    }

    /// The consumers that would miss messages if the side got sends now.
    pub(super) async fn absent_consumers(&self, side: Side) -> Result<Vec<String>> {
        let brokers: Vec<_> = match side {
            Side::RaftMq => self.hosts.iter().map(|host| &host.broker_name).collect(),
            Side::RocketMq => self.sources.iter().map(|source| &source.broker.name).collect(),
        };
        let mut absent = Vec::new();
        for group in self.groups().await? {
            let (name, members) = (&group.name, group.members(self.name));
            if side == Side::RaftMq {
                for broker in &brokers {
                    let here = self.new.group(broker, name).await?;
                    let connected: BTreeSet<_> =
                        here.members(self.name).iter().map(|it| &it.client_id).collect();
                    let missing: Vec<_> =
                        members.iter().filter(|it| !connected.contains(&it.client_id)).collect();
                    if let Some(first) = missing.first() {
                        absent.push(format!(
                            "{} members of group {name} are not connected to {broker}, such as {}",
                            missing.len(),
                            first.client_id
                        ));
                    }
                }
            }
            if !group.broadcasts() {
                continue;
            }
            // They start a new queue at its end.
            for member in members {
                let offsets = group.running_info(self.old.client, member).await?.offsets(self.name);
                let unread =
                    brokers.iter().filter(|it| !offsets.contains_key(&((**it).clone(), 0)));
                absent.extend(unread.map(|broker| {
                    format!("{} of group {name} does not read from {broker} yet", member.client_id)
                }));
            }
        }
        Ok(absent)
    }
}
