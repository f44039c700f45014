//! Rolling deploys in which the new version subscribes to one more tag.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;

use super::{BATCH, consumer, create, producer, record_unexpected};
use crate::operator::consumer::Consumer;
use crate::operator::history::{Action, Mode};
use crate::operator::mixed::catalog::{DedupKey, QUEUES, TAGS, Topic, topic};
use crate::operator::mixed::draft::{Draft, Kind};
use crate::operator::mixed::producer::Producer;
use crate::operator::mqadmin::Mqadmin;
use crate::operator::queues::FIRST;

const OLD_FILTER: &str = TAGS[0];
const NEW_FILTER: &str = "red || blue";
/// How long the messages that were set aside may take, once the old version has left.
const RESEND_TIMEOUT: Duration = Duration::from_secs(60);

const ROLLOUTS: [(&str, Mode); 4] = [
    ("rollout-pop", Mode::Pop),
    ("rollout-ordered", Mode::Ordered),
    ("rollout-classic", Mode::Clustering),
    ("rollout-orderly", Mode::Orderly { locks: true }),
];

pub(super) async fn widen_filters(mqadmin: &Mqadmin<'_>) -> Result<()> {
    let beginnings = ROLLOUTS.into_iter().map(|(name, mode)| Rollout::begin(mqadmin, name, mode));
    let mut rollouts = try_join_all(beginnings).await?;

    try_join_all(rollouts.iter_mut().map(Rollout::work)).await?;
    mqadmin.apply(Action::Maintain, &format!("transferLeader -b {FIRST}")).await?;
    try_join_all(rollouts.iter_mut().map(Rollout::work)).await?;

    try_join_all(rollouts.into_iter().map(Rollout::finish)).await?;
    Ok(())
}

struct Rollout<'a> {
    mqadmin: &'a Mqadmin<'a>,
    topic: Topic,
    kind: Kind,
    /// Their numbers are consecutive, so a queue selector gives each queue one of them.
    producers: Vec<Producer<'a>>,
    old: Consumer<'a>,
    new: Consumer<'a>,
}

impl<'a> Rollout<'a> {
    /// Both versions join before the first send, so the ledger demands every message.
    async fn begin(mqadmin: &'a Mqadmin<'a>, name: &'static str, mode: Mode) -> Result<Self> {
        let kind = if mode.is_ordered() { Kind::Ordered } else { Kind::Normal };
        let message_type = if mode.is_ordered() { "FIFO" } else { "NORMAL" };
        let topic = topic(name, message_type, DedupKey::Id);
        create(mqadmin, topic).await?;
        if mode == Mode::Ordered {
            mqadmin.apply(Action::Create, &format!("updateSubGroup -g {name}-app -o true")).await?;
        }

        let mut old = consumer(mqadmin, topic, "app", mode).subscribed_to(OLD_FILTER);
        let mut new = old.second_member(mqadmin.nameserver).subscribed_to(NEW_FILTER);
        old.assign(Some(0));
        old.poll().await?;
        new.assign(Some(1));
        new.poll().await?;

        let producers = (0..QUEUES).map(|_| producer(mqadmin, topic, mode.protocol())).collect();
        Ok(Self { mqadmin, topic, kind, producers, old, new })
    }

    /// The old version reads first, so a new leader hears from it before the new version.
    async fn work(&mut self) -> Result<()> {
        for producer in &mut self.producers {
            producer.send_new(self.kind, BATCH).await?;
        }

        for id in self.old.poll().await? {
            if Draft::new(id, self.kind).tag != OLD_FILTER {
                let what = format!("{id} reached a member whose filter rejects it");
                record_unexpected(self.mqadmin, self.topic, what);
            }
        }
        self.new.poll().await.map(drop)
    }

    async fn finish(mut self) -> Result<()> {
        self.old.leave().await?;
        self.new.assign(None);
        self.new.finish(RESEND_TIMEOUT).await
    }
}
