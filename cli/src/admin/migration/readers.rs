//! Lists the consumers of a topic that are not known to read one side.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{
    drain::Cache,
    queues::{Position, on_broker},
    topic::{Side, Topic},
};

impl Topic<'_> {
    /// The consumer groups of RocketMQ without evidence that they read each broker group here.
    ///
    /// The evidence is a consumed message; or connected members, while there is nothing for them.
    /// Offsets that stem from a reset do not count. A tool may also commit offsets as a consumer
    /// does, so those of a group without members must advance or be at the end.
    /// A group that is known to be offline does not delay `finish`, since it misses nothing yet.
    pub(super) async fn unproven_readers(&self, cache: &mut Cache) -> Result<Vec<String>> {
        let mut unproven = self.absent_consumers(Side::RaftMq).await?;
        let all_queues = self.queues(Side::RaftMq).await?;
        for group in self.groups().await?.iter().filter(|group| !group.broadcasts()) {
            let name = &group.name;
            for host in self.hosts.iter().filter(|host| host.write_queues > 0) {
                let broker = &host.broker_name;
                let mut position = Position::default();
                let subscription = host.subscriptions.iter().find(|known| known.group == *name);
                if subscription.is_some_and(|known| known.has_consumed != Some(false)) {
                    position.offsets = self.new.committed(name, self.name).await?;
                }
                let queues = on_broker(&all_queues, broker);
                let offset = |queue| position.offsets.get(queue).copied().unwrap_or(0);
                let has_offsets = queues.iter().any(|(queue, held)| offset(queue) > held.start);
                let is_at_end =
                    queues.iter().all(|(queue, held)| offset(queue).max(held.start) >= held.end);
                let sum: u64 = queues.keys().map(offset).sum();
                let key = [self.name.to_owned(), name.clone(), broker.clone()];
                let has_advanced = sum > *cache.first_offsets.entry(key).or_insert(sum);
                let here = self.new.group(broker, name).await?;
                let is_subscribed = !here.members(self.name).is_empty();
                if has_offsets && (is_subscribed || is_at_end || has_advanced) {
                    continue;
                }
                if is_subscribed {
                    position.filter = here.filter(self.name);
                    let lag =
                        self.lag(Side::RaftMq, &queues, &position, &mut cache.unmatched).await;
                    if lag.count > 0 && !here.broadcasts() {
                        unproven.push(format!(
                            "group {name} has consumed none of its {} messages on {broker}, or \
                             none since a reset; check how it chooses its queues, or see \
                             --skipGroup",
                            lag.count
                        ));
                    }
                } else if self.is_finished()
                    || group.is_online()
                    || self.old.has_proxy()
                    || cache.scans.inventory(self.old).await.has_popped(self.name, name)
                        != Ok(false)
                {
                    cache.awaits_commit |= has_offsets;
                    unproven.push(format!(
                        "group {name} is not known to read from {broker}: it is offline, behind \
                         Apache's proxy, or has fixed queues; let it consume here, or see --skipGroup"
                    ));
                }
            }
        }
        Ok(unproven)
    }

    /// The consumers that would miss messages if the side got sends now.
    pub(super) async fn absent_consumers(&self, side: Side) -> Result<Vec<String>> {
        let mut absent = self.absent_subscribers(side).await?;
        for (group, fixed) in self.fixed_queues().await? {
            let unread = self.brokers(side).into_iter().filter(|broker| !fixed.reads_from(broker));
            absent.extend(unread.map(|broker| fixed.describe(&group, broker)));
        }
        Ok(absent)
    }

    fn brokers(&self, side: Side) -> Vec<&String> {
        match side {
            Side::RaftMq => self.hosts.iter().map(|host| &host.broker_name).collect(),
            Side::RocketMq => self.sources.iter().map(|source| &source.broker.name).collect(),
        }
    }

    /// Those of them that follow the route, and so come without an operator's help.
    pub(super) async fn absent_subscribers(&self, side: Side) -> Result<Vec<String>> {
        let brokers = self.brokers(side);
        let mut absent = Vec::new();
        for group in self.groups().await? {
            let name = &group.name;
            let members = group.members(self.name);
            if side == Side::RaftMq {
                for broker in &brokers {
                    let here = self.new.group(broker, name).await?;
                    let connected: BTreeSet<_> =
                        here.members(self.name).iter().map(|member| &member.client_id).collect();
                    let missing: Vec<_> = members
                        .iter()
                        .filter(|member| !connected.contains(&member.client_id))
                        .collect();
                    if let Some(first) = missing.first() {
                        absent.push(format!(
                            "{} members of group {name} are not connected to {broker}, such as {}; \
                             they must reach it by the route, or see --skipGroup",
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
                    brokers.iter().filter(|broker| !offsets.contains_key(&((**broker).clone(), 0)));
                absent.extend(unread.map(|broker| {
                    format!("{} of group {name} does not read from {broker} yet", member.client_id)
                }));
            }
        }
        Ok(absent)
    }
}
