//! Generates commands: mostly about things that exist, sometimes with extreme values.

mod dead_letters;
mod lanes;
mod placement;
mod retention;
mod rollouts;
mod specs;
mod tier;

use std::{fmt::Debug, str::FromStr};

use bytes::Bytes;
use prost::Message;
use proto::admin::GroupOptions;
use proto::lite::{FIRST_QUEUE, GroupAttributes, LiteTopic, TopicAttributes};
use proto::users::{Account, Record, Secret};
use proto::v2::{MessageType, Permission};
use proto::{ClientId, ConsumerGroup, Queue, QueueId, QueueOffset, Timestamp, Topic};
use rand::{RngExt, rngs::StdRng};

use crate::machine::ResumeHistory;
use crate::machine::apply::mark::Mark;
use crate::machine::apply::table::Command;
use crate::machine::base::TimerId;
use crate::machine::base::level::{LEVEL, RaiseLevel};
use crate::machine::catalog::agreed_limits::{AgreedLimit, AgreedLimits};
use crate::machine::catalog::commands::retention::Retention;
use crate::machine::catalog::commands::settings::Setting;
use crate::machine::catalog::commands::topics::QueueCounts;
use crate::machine::catalog::{
    AddSubscriptions, Attributes, DeleteGroup, DeleteTopic, GroupConfig, PutGroup, PutGroupOptions,
    PutLiveSetting, PutQueues, PutQuota, PutRetention, PutSetting, PutTopic, PutTopicOptions,
    Quota, QuotaTarget, RemoveDrainedTopic, Subscribe, SwitchGroup, TopicConfig,
};
use crate::machine::dead_letters::commands::MovedRetry;
use crate::machine::dead_letters::{
    AppendDeadLetter, DeadLetter, DeadLetterExpired, MoveRetries, Redrive, RedriveToGroup,
    SendBack, SkipRetries,
};
use crate::machine::history::EndHistory;
use crate::machine::lite::LiteCommand;
use crate::machine::lite::commands::{LiteAction, LiteStart, SyncLite};
use crate::machine::locks::QueueLocks;
use crate::machine::offsets::commands::ResetTo;
use crate::machine::offsets::{CommitOffset, FollowReset, ResetOffsets};
use crate::machine::pop::commands::{Pick, Redelivery};
use crate::machine::pop::fifo_commands::{FifoFresh, FifoPick, FifoRedelivery};
use crate::machine::pop::{Pop, PopFifo};
use crate::machine::queues::{Append, AppendManyKeys, NewMessage, Retry};
use crate::machine::replay::{CloseQueues, RetireTopic};
use crate::machine::retention::commands::RelocatedMessage;
use crate::machine::retention::{Expire, Relocate};
use crate::machine::state::State;
use crate::machine::subscriptions::commands::RequeuedDelivery;
use crate::machine::subscriptions::{
    Ack, ChangeInvisible, ConfirmDeliveries, Handle, Release, Renew, Requeue,
};
use crate::machine::timers::commands::DelayedMessage;
use crate::machine::timers::{AppendDelayed, DropTimers, Fire, Recall};
use crate::machine::traffic::RecordTraffic;
use crate::machine::traffic::commands::{Count, Series};
use crate::machine::transactions::commands::Orphan;
use crate::machine::transactions::{
    AppendHalf, CheckTransactions, EndTransaction, ExpireTransactions, ParkTransactions, Resolver,
    Verdict,
};
use crate::machine::users::PutUser;
use crate::machine::views::retention::ReferenceCursor;

/// The first topic is the most likely, and the parent of the lite topics.
const TOPICS: [&str; 9] = ["a", "a", "a", "a", "b", "c", "%RETRY%g", "%DLQ%g", "%DLQ%fifo"];
const GROUPS: [&str; 7] = ["g", "g", "g", "fifo", "fifo", "lite", "other"];
const EXTREMES: [u64; 5] = [0, u32::MAX as u64, i64::MAX as u64, u64::MAX - 1, u64::MAX];

type Encoded = Vec<Bytes>;

fn name<T: FromStr<Err: Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

pub(crate) struct Generator<'a> {
    pub(crate) random: &'a mut StdRng,
    pub(crate) state: &'a State,
    pub(crate) has_extremes: bool,
}

impl Generator<'_> {
    pub(crate) fn one_in(&mut self, count: u32) -> bool {
        self.random.random_ratio(1, count)
    }

    pub(crate) fn one_of<T, const N: usize>(&mut self, all: [T; N]) -> T {
        self.any(all).unwrap()
    }

    fn any<T>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let mut all = Vec::from_iter(all);
        (!all.is_empty()).then(|| all.swap_remove(self.random.random_range(0..all.len())))
    }

    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.one_of([1, 1, 2, 3])).map(|_| item(self)).collect()
    }

    /// `usual`, or now and then an extreme value.
    pub(crate) fn u64(&mut self, usual: u64) -> u64 {
        if self.has_extremes && self.one_in(12) { self.one_of(EXTREMES) } else { usual }
    }

    pub(crate) fn u32(&mut self, usual: u32) -> u32 {
        self.u64(usual.into()).try_into().unwrap_or(u32::MAX)
    }

    pub(crate) fn below(&mut self, end: u32) -> u32 {
        let usual = self.random.random_range(0..end);
        self.u32(usual)
    }

    fn ms(&mut self) -> u64 {
        let usual = self.one_of([0, 100, 2000, 60_000]);
        self.u64(usual)
    }

    fn time(&mut self) -> Timestamp {
        let usual = self.state.log_time().0 + self.one_of([0, 200, 100_000]);
        Timestamp(self.u64(usual))
    }

    /// Grows along the log.
    pub(crate) fn version(&mut self) -> u64 {
        self.u64(self.state.applied().map_or(0, |id| id.index.0) + 1)
    }

    pub(crate) fn topic(&mut self) -> Topic {
        name(self.one_of(TOPICS))
    }

    pub(crate) fn group(&mut self) -> ConsumerGroup {
        name(self.one_of(GROUPS))
    }

    fn client(&mut self) -> ClientId {
        name(self.one_of(["x", "x", "y"]))
    }

    fn lite_topic(&mut self) -> LiteTopic {
        name(self.one_of(["k", "l", "m", "n"]))
    }

    pub(crate) fn queue(&mut self, topic: &Topic) -> QueueId {
        if self.one_in(20) {
            return self.one_of([
                QueueId(3),
                FIRST_QUEUE,
                QueueId(u32::MAX - 30),
                QueueId(u32::MAX),
            ]);
        }
        let known = self.state.topic(topic).into_iter();
        self.any(known.flat_map(|topic| topic.queues_from(QueueId(0)))).unwrap_or(QueueId(0))
    }

    pub(crate) fn offset(&mut self, topic: &Topic, queue: QueueId) -> QueueOffset {
        let held =
            self.state.topic(topic).and_then(|topic| topic.offsets(queue)).unwrap_or_default();
        let usual = self.random.random_range(held.start.0..=held.end.0);
        QueueOffset(self.u64(usual))
    }

    fn message(&mut self) -> NewMessage {
        NewMessage {
            tag_hash: self.u64(1),
            key_hashes: vec![self.u64(1); self.one_of([0, 1, 2])],
            dedupe: self.one_in(2).then(|| self.below(12).into()),
            bytes: vec![b'm'; self.one_of([1, 20])].into(),
        }
    }

    pub(crate) fn topic_config(&mut self, queues: u32) -> TopicConfig {
        TopicConfig {
            queues,
            permission: if self.one_in(12) { Permission::Read } else { Permission::ReadWrite },
            accepts: vec![MessageType::Normal, MessageType::Lite],
            placement: vec![(name(self.one_of(["broker-a", "broker-b", "broker-c"])), queues)],
            version: self.version(),
        }
    }

    pub(crate) fn put_group(&mut self, group: ConsumerGroup) -> PutGroup {
        let fifo = (group.as_str() == "fifo") != self.one_in(6);
        let config = GroupConfig { fifo, max_attempts: self.below(3), ..GroupConfig::default() };
        PutGroup { group, config }
    }

    fn bind(&mut self, group: ConsumerGroup) -> Command {
        let attributes = GroupAttributes {
            bind_topic: (!self.one_in(6)).then(|| name(TOPICS[0])),
            exclusive: self.one_in(3),
            reset_on_takeover: self.one_in(2),
            reset_on_unsubscribe: self.one_in(2),
            client_quota: self.one_of([2, u32::MAX]),
            priority_factor: self.u32(100),
        };
        let attributes = Attributes::Group(group, attributes);
        Command::Lite(LiteCommand::PutAttributes { version: self.version(), attributes })
    }

    /// The first commands of a log, so that most later ones succeed.
    pub(crate) fn setup(&mut self, level: u32) -> Vec<Encoded> {
        let mut commands = vec![Command::RaiseLevel(RaiseLevel { level })];
        for (topic, queues) in [("a", 2), ("%RETRY%g", 1)] {
            let config = self.topic_config(queues);
            commands.push(Command::PutTopic(PutTopic {
                topic: name(topic),
                config,
                create_only: false,
            }));
        }
        commands.extend(["g", "fifo"].map(|group| Command::PutGroup(self.put_group(name(group)))));
        commands.extend(["lite", "fifo"].map(|group| self.bind(name(group))));
        commands.iter().map(Command::encode).collect()
    }

    pub(crate) fn command(&mut self) -> Encoded {
        if self.one_in(25) {
            return self.rollout().encode();
        }
        if self.one_in(30) {
            return self.lanes().encode();
        }
        if self.one_in(48) {
            return self.retention().encode();
        }
        match self.random.random_range(0..26) {
            24.. => self.with_message(Self::placement).encode(),
            23 => self.with_message(Self::specs).encode(),
            0..4 => self.with_message(Self::send).encode(),
            4..8 => self.pop().encode(),
            8..11 => self.with_message(Self::in_flight).encode(),
            11 if self.one_in(3) => self.dead_letters().encode(),
            11..13 => self.offsets().encode(),
            13..15 => self.pending().encode(),
            15..17 => self.lite().encode(),
            17 => self.topics(),
            18 => self.level_7().encode(),
            19..21 => self.tier().encode(),
            _ => self.settings(),
        }
    }

    fn level_7(&mut self) -> Command {
        let group = self.group();
        let topic = self.topic();
        let queue = self.queue(&topic);
        let retries = proto::remoting::retry_topic(&group);
        let state = self.state;
        let responses = state.groups().flat_map(|(group, _)| state.unrenewed_responses(group));
        if let Some(response) = self.any(responses)
            && self.one_in(2)
        {
            let received = [self.one_of([0, response.id])].into();
            let group = response.group;
            let topic = response.topic;
            let client = response.client;
            let in_use = [response.id].into();
            return Command::ConfirmDeliveries(ConfirmDeliveries {
                group,
                topic,
                client,
                received,
                in_use,
            });
        }
        if self.one_in(12) {
            let start = self.state.floor() + self.one_of([0, 10_000, 50_000]);
            return Command::EndHistory(EndHistory { lost: vec![start..start + 10_000] });
        }
        if self.one_in(3) {
            let messages = vec![NewMessage { key_hashes: (0..260).collect(), ..self.message() }];
            return Command::AppendManyKeys(AppendManyKeys(Append { topic, queue, messages }));
        }
        let from = QueueOffset(self.u64(self.state.next_offset(&group, &retries, QueueId(0)).0));
        if self.one_in(4) {
            let offsets = self.list(|generator| QueueOffset(generator.u64(from.0)));
            return Command::SkipRetries(SkipRetries { group, offsets });
        }
        let retries = self.list(|generator| MovedRetry {
            topic: topic.clone(),
            queue,
            attempts: generator.u32(2),
        });
        Command::MoveRetries(MoveRetries { group, from, retries })
    }

    pub(crate) fn send(&mut self) -> Command {
        let topic = self.topic();
        let queue = self.queue(&topic);
        let message = self.message();
        match self.random.random_range(0..8) {
            0 => {
                let messages = self.list(|generator| DelayedMessage {
                    due: generator.time(),
                    message: generator.message(),
                });
                Command::AppendDelayed(AppendDelayed { topic, queue, messages })
            }
            1 => {
                let client = self.client();
                let first_check_ms = self.ms();
                Command::AppendHalf(AppendHalf { topic, queue, client, first_check_ms, message })
            }
            2 => {
                let group = self.group();
                let attempts = self.u32(1);
                Command::AppendDeadLetter(AppendDeadLetter {
                    group,
                    topic,
                    queue,
                    attempts,
                    message,
                })
            }
            3 => Command::SendBack(SendBack {
                group: self.group(),
                offset: self.offset(&topic, queue),
                topic,
                queue,
                delay_ms: self.one_in(2).then(|| self.ms()),
                retry: Retry { reconsume_times: self.u32(1), origin_id: name("id") },
                dedupe: message.dedupe,
                key_hashes: message.key_hashes,
            }),
            _ => Command::Append(Append { topic, queue, messages: self.list(Self::message) }),
        }
    }

    pub(crate) fn pop(&mut self) -> Command {
        let group = self.group();
        let topic = self.topic();
        let client = self.client();
        let auto_renew = self.one_in(2);
        let invisible_ms = self.ms();
        let picks = self.list(|generator| generator.pick(&group, &topic));
        if group.as_str() != "g" {
            let attempt_id = self.one_in(3).then(|| self.below(3).into());
            let attempt_id = attempt_id.map(|id| self.u64(id));
            let pop = PopFifo { group, topic, client, auto_renew, invisible_ms, attempt_id, picks };
            return Command::PopFifo(pop);
        }
        let unordered = |FifoPick { queue, from, to, again, fresh }| {
            let redelivery = |redelivery: FifoRedelivery| Redelivery {
                offset: redelivery.offset,
                delivery: redelivery.delivery,
            };
            let fresh = fresh.into_iter().map(|fresh: FifoFresh| fresh.offset).collect();
            Pick { queue, from, to, fresh, again: again.into_iter().map(redelivery).collect() }
        };
        let picks = picks.into_iter().map(unordered).collect();
        Command::Pop(Pop { group, topic, client, auto_renew, invisible_ms, picks })
    }

    fn pick(&mut self, group: &ConsumerGroup, topic: &Topic) -> FifoPick {
        let queue = self.queue(topic);
        let from = self.u64(self.state.next_offset(group, topic, queue).0);
        let to = self.u64(from.saturating_add(6));
        let mut fresh = Vec::new();
        for offset in (from..to).take(6).map(QueueOffset) {
            let next = FifoFresh { offset, block: self.below(2).into(), deliver: !self.one_in(4) };
            fresh.extend((!self.one_in(5)).then_some(next));
        }
        let held = self.state.in_flight(group, Some(topic), usize::MAX).unwrap_or_default();
        let again = held.iter().filter(|held| held.queue == queue && !self.one_in(4)).map(|held| {
            let block = held.delivery.order.map_or(0, |order| order.block);
            FifoRedelivery { offset: held.offset, delivery: held.delivery.id, block }
        });
        FifoPick {
            queue,
            from: QueueOffset(from),
            to: QueueOffset(to),
            again: again.collect(),
            fresh,
        }
    }

    fn in_flight(&mut self) -> Command {
        let group = self.group();
        let invisible_ms = self.ms();
        let held = self.any(self.state.in_flight(&group, None, usize::MAX).unwrap_or_default());
        let Some(held) = held else { return self.pop() };
        let topic = held.topic;
        let client = held.client;
        let since = held.delivery.since;
        let queue = if self.one_in(10) { self.queue(&topic) } else { held.queue };
        let offset = QueueOffset(self.u64(held.offset.0));
        let handle = Handle { queue, offset, delivery: self.u64(held.delivery.id) };
        match self.random.random_range(0..9) {
            0 => Command::ChangeInvisible(ChangeInvisible { group, topic, handle, invisible_ms }),
            1 => Command::Lite(LiteCommand::Suspend(ChangeInvisible {
                group,
                topic,
                handle,
                invisible_ms,
            })),
            2 => {
                let trusted_since = Timestamp(self.u64(0));
                Command::Renew(Renew { group, topic, queue, client, trusted_since, invisible_ms })
            }
            3 => Command::Release(Release { client, group, after_ms: invisible_ms }),
            4 => {
                let deliveries = vec![RequeuedDelivery { handle, since, attempt: self.below(2) }];
                Command::Requeue(Requeue { group, topic, deliveries })
            }
            5 => Command::DeadLetter(DeadLetter { group, topic, handle }),
            6 => Command::DeadLetterExpired(DeadLetterExpired {
                group,
                topic,
                handles: vec![handle; 2],
            }),
            _ => Command::Ack(Ack { group, topic, handles: vec![handle; 2] }),
        }
    }

    fn offsets(&mut self) -> Command {
        let group = self.group();
        let topic = self.topic();
        let queue = self.queue(&topic);
        let offset = self.offset(&topic, queue);
        match self.random.random_range(0..9) {
            0 => Command::CommitOffset(CommitOffset { group, topic, queue, offset }),
            1 => Command::RewindOffset(CommitOffset { group, topic, queue, offset }),
            2 => {
                let queues = self.list(|generator| {
                    (
                        queue,
                        generator.one_of([ResetTo::Begin, ResetTo::End, ResetTo::Offset(offset)]),
                    )
                });
                Command::ResetOffsets(ResetOffsets { group, topic, queues })
            }
            3 => {
                let reset =
                    self.state.pending_reset(&group, &topic, queue).map_or(0, |reset| reset.id);
                Command::FollowReset(FollowReset { group, topic, queue, reset })
            }
            4 => Command::Expire(Expire { topic, queue, to: offset }),
            5 => self.relocate(),
            kind @ (6 | 7) => {
                let topic = name(self.one_of(["%DLQ%g", "%DLQ%fifo"]));
                let queue = QueueId(0);
                let from = QueueOffset(self.u64(self.state.redriven_to(&topic, queue).0));
                let redrive = Redrive { topic, queue, from, count: self.below(4) };
                match kind {
                    6 => Command::Redrive(redrive),
                    _ => Command::RedriveToGroup(RedriveToGroup { group, redrive }),
                }
            }
            _ => {
                let queues = self.list(|generator| Queue { topic: generator.topic(), id: queue });
                let locks = QueueLocks { group, client: self.client(), queues };
                if self.one_in(3) {
                    Command::UnlockQueues(locks)
                } else {
                    Command::LockQueues(locks)
                }
            }
        }
    }

    /// Relocates the messages of the oldest segment.
    fn relocate(&mut self) -> Command {
        let mut cursor = ReferenceCursor::BEGIN;
        let mut messages = Vec::new();
        while cursor != ReferenceCursor::Done {
            let (found, next) = self.state.references_in(self.state.floor(), cursor, 64).unwrap();
            messages.extend(found.into_iter().map(|message| RelocatedMessage {
                from: message.position,
                references: vec![message.reference; 2],
                bytes: vec![b'm'; message.len as usize].into(),
            }));
            cursor = next;
        }
        messages.truncate(self.one_of([1, 8]));
        Command::Relocate(Relocate { messages })
    }

    /// Commands for timers and transactions.
    fn pending(&mut self) -> Command {
        let half = self.any(self.state.transactions(None, false, 0, usize::MAX));
        let (number, checks) = half.map_or((0, 0), |half| (half.number, half.checks));
        let transaction = self.u64(number);
        let orphans = vec![Orphan { transaction, checks: self.u32(checks) }; 2];
        let mut topics = self.state.timers.pending_by_topic().keys();
        let has_orphaned_timers = topics.any(|id| self.state.catalog.topics.find_id(*id).is_none());
        match self.random.random_range(0..8) {
            0 if has_orphaned_timers || self.one_in(8) => {
                let first = TimerId { due: Timestamp(0), number: 0 };
                let mut timers = vec![first];
                self.state.find_orphaned_timers(first, 9, &mut timers).unwrap();
                Command::DropTimers(DropTimers { timers })
            }
            0 | 1 => Command::Fire(Fire { most: self.below(4).min(1000) }),
            2 => {
                let topic = self.topic();
                let first = TimerId { due: Timestamp(0), number: 0 };
                let page = self.state.timer_page(&topic, first, 9, 9).unwrap();
                let unknown = TimerId { due: self.time(), number: self.u64(0) };
                let timer = self.any(page.timers).map_or(unknown, |pending| pending.timer);
                Command::Recall(Recall { topic, timer })
            }
            3 => Command::CheckTransactions(CheckTransactions { next_ms: self.ms(), orphans }),
            4 => Command::ParkTransactions(ParkTransactions { orphans }),
            5 => Command::ExpireTransactions(ExpireTransactions {
                transactions: vec![transaction; 2],
            }),
            _ => Command::EndTransaction(EndTransaction {
                transaction,
                verdict: self.one_of([Verdict::Commit, Verdict::Rollback]),
                by: self.one_of([Resolver::Producer, Resolver::Administrator]),
            }),
        }
    }

    fn lite(&mut self) -> Command {
        let topic: Topic = if self.one_in(4) { self.topic() } else { name(TOPICS[0]) };
        let group = name(self.one_of(["lite", "fifo"]));
        Command::Lite(match self.random.random_range(0..16) {
            0 => return self.bind(group),
            1 => {
                let attributes = TopicAttributes {
                    expiration_s: self.u32(0),
                    quota: self.one_of([1, u32::MAX]),
                };
                let attributes = Attributes::Topic(topic, attributes);
                LiteCommand::PutAttributes { version: self.version(), attributes }
            }
            2 | 3 => {
                let queues = self.list(|generator| generator.queue(&topic));
                LiteCommand::Expire { topic, queues, idle_before: self.time() }
            }
            4..10 => {
                let append =
                    Append { topic, queue: QueueId(0), messages: self.list(Self::message) };
                LiteCommand::Append { lite_topic: self.lite_topic(), append }
            }
            _ => {
                let count = self.u64(1);
                let time = self.time();
                let start = self.one_of([
                    LiteStart::Committed,
                    LiteStart::Offset(count),
                    LiteStart::Back(count),
                    LiteStart::Time(time),
                ]);
                let other =
                    self.one_of([LiteAction::Remove, LiteAction::Replace, LiteAction::Clear]);
                let action = if self.one_in(3) { other } else { LiteAction::Add(start) };
                let client = self.client();
                let lite_topics = self.list(Self::lite_topic);
                LiteCommand::Sync(SyncLite { group, topic, client, action, lite_topics })
            }
        })
    }

    fn topics(&mut self) -> Encoded {
        let topic = name(self.one_of(["a", "b", "c", "d", "%DLQ%g"]));
        let queues = self.below(5);
        let config = self.topic_config(queues);
        let counts =
            QueueCounts { read: self.below(4), write: queues, permission: config.permission };
        match self.random.random_range(0..16) {
            0 => Command::DeleteTopic(DeleteTopic { topic }).encode(),
            1 => Command::RetireTopic(RetireTopic { topic }).encode(),
            2 => Command::CloseQueues(CloseQueues { topic }).encode(),
            3 => Command::RemoveDrainedTopic(RemoveDrainedTopic { topic }).encode(),
            4 | 5 => Command::PutQueues(PutQueues { topic, config, counts }).encode(),
            6 => {
                let queues = PutQueues { topic, config, counts };
                let options = Bytes::new();
                Command::PutTopicOptions(PutTopicOptions { queues, options }).encode()
            }
            _ => {
                Command::PutTopic(PutTopic { topic, config, create_only: self.one_in(4) }).encode()
            }
        }
    }

    fn settings(&mut self) -> Encoded {
        let group = self.group();
        let topic = self.topic();
        let version = self.version();
        let key = self.one_of(["p", "q", "r"]).to_owned();
        let large = self.one_of(EXTREMES);
        let quota = Quota { messages_per_second: large, bytes_per_second: large };
        let quota = PutQuota { of: QuotaTarget::Topic(topic.clone()), quota };
        let command = match self.random.random_range(0..16) {
            0 => Command::PutGroup(self.put_group(group)),
            1 => Command::DeleteGroup(DeleteGroup { group }),
            2 => Command::SwitchGroup(SwitchGroup { group, enabled: !self.one_in(4) }),
            3 => Command::PutQuota(quota),
            4 => Command::PutSetting(PutSetting { version, setting: Setting::Quota(quota) }),
            5 => Command::PutRetention(PutRetention {
                topic,
                retention: Retention { ms: large, bytes: large },
            }),
            6 | 7 => {
                let value = self.one_in(2).then(String::new);
                Command::PutLiveSetting(PutLiveSetting { version, key, value })
            }
            8 | 9 => {
                let secret = Some(Secret { key: "k".repeat(self.one_of([1, 20])) });
                let account = (!self.one_in(4)).then(|| Account { secret, ..Account::default() });
                let record = Record { name: key, version, account };
                Command::PutUser(PutUser { record, base_version: self.version() })
            }
            10 if self.one_in(2) => {
                let limit =
                    AgreedLimit { value: large, inherited_at: self.one_in(2).then_some(version) };
                Command::PutAgreedLimits(AgreedLimits {
                    voter: large,
                    limits: [(key, limit)].into(),
                })
            }
            10 if self.one_in(2) => Command::ResumeHistory(ResumeHistory),
            10 => Command::Mark(Mark),
            11 if self.one_in(3) => Command::RaiseLevel(RaiseLevel { level: LEVEL }),
            11 | 12 => {
                let count = Count { messages: large, bytes: large, calls: large };
                let counts = vec![(Series::Put, count), (Series::Sent(topic), count)];
                return Command::RecordTraffic(RecordTraffic { id: large, counts }).encode();
            }
            13 => {
                let options =
                    GroupOptions { deleted: self.one_in(2), version, ..Default::default() };
                let options = options.encode_to_vec().into();
                return Command::PutGroupOptions(PutGroupOptions { group, options }).encode();
            }
            _ => {
                let subscribe = Subscribe { group, topic, since: self.time() };
                return Command::AddSubscriptions(AddSubscriptions(vec![subscribe])).encode();
            }
        };
        command.encode()
    }
}
