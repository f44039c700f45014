//! Applies changes of a client's lite subscriptions.

use std::collections::BTreeSet;

use proto::{ClientId, QueueOffset, lite::LiteTopic, v2::MessageType};

use super::LiteApplier;
use super::commands::{LiteAction, LiteStart, SyncLite};
use crate::machine::base::{ApplyContext, Effect, LiteRejection, Outcome, Rejection};
use crate::machine::catalog::lite_registry::Group;
use crate::store::{self, ConsumerGroupId, TopicId};

/// The subscription changes of one command.
#[derive(Default)]
struct Diff {
    added: Vec<LiteTopic>,
    removed: Vec<LiteTopic>,
    /// Exclusive subscriptions that their clients have lost.
    revoked: Vec<(ClientId, LiteTopic)>,
}

impl Diff {
    fn of(group: &Group, c: &SyncLite) -> Self {
        let none = BTreeSet::new();
        let current = group.by_client.get(&c.client).unwrap_or(&none);
        let named: BTreeSet<_> = c.lite_topics.iter().cloned().collect();
        let exclusive = group.attributes.exclusive;
        let mut diff = Self::default();
        match c.action {
            LiteAction::Add(_) => {
                diff.added.extend(named.difference(current).cloned());
                for name in diff.added.iter().filter(|_| exclusive) {
                    let others = group.subscribers(name).iter();
                    diff.revoked.extend(others.map(|other| (other.clone(), name.clone())));
                }
            }
            LiteAction::Remove => diff.removed.extend(named.intersection(current).cloned()),
            LiteAction::Replace => {
                diff.removed.extend(current.difference(&named).cloned());
                for name in named.difference(current).cloned() {
                    if exclusive && !group.subscribers(&name).is_empty() {
                        diff.revoked.push((c.client.clone(), name));
                    } else {
                        diff.added.push(name);
                    }
                }
            }
            LiteAction::Clear => diff.removed.extend(current.iter().cloned()),
        }
        diff
    }
}

impl LiteApplier<'_> {
    pub(crate) fn sync_lite(
        &mut self,
        at: ApplyContext,
        c: &SyncLite,
    ) -> Result<Outcome, store::Error> {
        let (group, topic, diff) = match self.check_sync(c) {
            Ok(checked) => checked,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        let attributes = self.catalog.group_attributes(&c.group);
        let from_start = LiteStart::Offset(0);
        for name in &diff.removed {
            self.catalog.lite.unsubscribe(&mut self.core.batch, group, &c.client, name);
            if c.action == LiteAction::Remove && attributes.reset_on_unsubscribe {
                self.seek(at, group, topic, name, from_start)?;
            }
        }
        for (client, name) in &diff.revoked {
            let taken = self.catalog.lite.unsubscribe(&mut self.core.batch, group, client, name);
            if taken && attributes.reset_on_takeover {
                self.seek(at, group, topic, name, from_start)?;
            }
        }
        for name in &diff.added {
            self.catalog.lite.subscribe(&mut self.core.batch, group, &c.client, name);
            if let LiteAction::Add(start) = c.action {
                self.seek(at, group, topic, name, start)?;
            }
            if let Some(queue) =
                topic.and_then(|topic| self.catalog.topics.get(topic).lite().id(name))
            {
                let group = c.group.clone();
                let client = c.client.clone();
                self.core.effects.push(Effect::LiteChanged { group, client, queue });
            }
        }
        self.core.unflushed.work += diff.added.len() + diff.removed.len();
        Ok(Outcome::LiteSynced { revoked: diff.revoked })
    }

    /// Unsubscribing also works after the topic was deleted or the group disabled.
    fn check_sync(
        &self,
        c: &SyncLite,
    ) -> Result<(ConsumerGroupId, Option<TopicId>, Diff), Rejection> {
        let topic = self.catalog.topics.id(&c.topic);
        if matches!(c.action, LiteAction::Add(_) | LiteAction::Replace) {
            let parent = self.catalog.topics.get(topic.ok_or(Rejection::TopicNotFound)?);
            if !parent.config().accepts.contains(&MessageType::Lite) {
                return Err(LiteRejection::NotLite.into());
            }
            if !self.catalog.is_enabled(&c.group) {
                return Err(Rejection::GroupDisabled);
            }
        }
        let bound = self
            .catalog
            .groups
            .id(&c.group)
            .filter(|_| self.catalog.bound_topic(&c.group) == Some(&c.topic));
        let id = bound.ok_or(LiteRejection::NotBound)?;
        let group = self.catalog.lite.group(id).expect("it is bound");
        let diff = Diff::of(group, c);
        let exceeds = |count: usize, max: usize| {
            diff.added.len() > diff.removed.len()
                && count + diff.added.len() - diff.removed.len() > max
        };
        let max = group.attributes.client_quota;
        if exceeds(group.by_client.get(&c.client).map_or(0, BTreeSet::len), max as usize) {
            return Err(LiteRejection::ClientQuota { max }.into());
        }
        if exceeds(group.subscriptions, self.core.limits.lite_subscriptions_per_group) {
            return Err(LiteRejection::GroupLimit {
                max: self.core.limits.lite_subscriptions_per_group,
            }
            .into());
        }
        if exceeds(self.catalog.lite.subscriptions(), self.core.limits.lite_subscriptions) {
            return Err(LiteRejection::TooManySubscriptions {
                max: self.core.limits.lite_subscriptions,
            }
            .into());
        }
        Ok((id, topic, diff))
    }

    /// Moves the consumer group in a lite topic, if that exists.
    fn seek(
        &mut self,
        at: ApplyContext,
        group: ConsumerGroupId,
        topic: Option<TopicId>,
        name: &LiteTopic,
        start: LiteStart,
    ) -> Result<(), store::Error> {
        let Some(topic) = topic else { return Ok(()) };
        let parent = self.catalog.topics.get(topic);
        let Some(queue) = parent.lite().id(name) else { return Ok(()) };
        let place = (group, topic, queue);
        let head = *parent.head(queue).expect("it exists");
        let to = match start {
            LiteStart::Committed => return Ok(()),
            LiteStart::Offset(offset) => QueueOffset(offset),
            LiteStart::Back(count) => {
                let (_, known) = self.subscriptions.next_and_known(group, topic, queue);
                let from = if known {
                    self.subscriptions.committed(self.catalog, place)
                } else {
                    head.max
                };
                QueueOffset(from.0.saturating_sub(count))
            }
            LiteStart::Time(time) => {
                self.queues.offset_at(self.catalog, parent.name(), queue, time)?.expect("it exists")
            }
        };
        let name = self.catalog.groups.name(group).clone();
        let topic = parent.name().clone();
        self.offset_applier().reset_queue(at, place, to.clamp(head.min, head.max), false);
        self.core.effects.push(Effect::Visible { group: name, topic, queue, at: at.stamp });
        Ok(())
    }
}
