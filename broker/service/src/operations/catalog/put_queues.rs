//! Creates and changes topics, and adds the consumer groups that read them.

use std::time::Instant;

use proto::{Topic, admin::TopicOptions, queues};

use super::{CatalogOps, topics::TopicSpec};
use crate::machine::base::level::KEEP_UNREAD;
use crate::machine::{
    AddSubscriptions, Command, KeepUnread, Outcome, PutQueues, PutTopic, PutTopicOptions,
    QueueCounts, Subscribe, TopicConfig, writable_hosts,
};
use crate::replica::{Error, unexpected};

impl CatalogOps {
    /// Without `counts`, those of `spec` apply, and surplus queues stay readable.
    pub async fn put_queues(
        &self,
        spec: TopicSpec,
        counts: Option<QueueCounts>,
        options: TopicOptions,
        deadline: Instant,
    ) -> Result<TopicConfig, Error> {
        self.replica.leading()?;
        let config = self.topic_config(&spec)?;
        let TopicSpec { topic, create_only, .. } = spec;
        if !create_only && self.would_drop_deduplication(&topic, &config) {
            let why = "deduplicates, so its queues can be changed only through an upgraded node";
            return Err(Error::BadSetting { field: "the topic", why });
        }
        let write = config.queues;
        let permission = config.permission;
        let plain = QueueCounts::plain(write, permission);
        if options.local_time_ms() > 0 {
            check_local_time(&topic, options.local_time_ms())?;
        }
        let options = self.changed_topic_options(&topic, options)?;
        let is_plain = options.is_none() && counts.is_none_or(|counts| counts == plain);

        let mut created = false;
        if is_plain && self.view.topic(&topic).is_none() {
            created = self.create_if_absent(&topic, &config, deadline).await?;
        }
        if !created && !create_only {
            let before = self.view.read(|state| Some(state.topic(&topic)?.queue_config().counts));
            let read = before.map_or(plain.read, |before| {
                queues::read_count_after(before.read, before.write, write)
            });
            let counts = counts.unwrap_or(QueueCounts { read, ..plain });
            let put = PutQueues { topic: topic.clone(), config: config.clone(), counts };
            let put = match options {
                Some(options) => Command::PutTopicOptions(PutTopicOptions { queues: put, options }),
                None => Command::PutQueues(put),
            };
            created = is_new(&self.replica.submit(put.encode(), deadline).await?);
        }

        tracing::info!(%topic, version = config.version, created, "topic set");
        self.view.topic(&topic).ok_or(Error::TopicNotFound(topic))
    }

    /// `PutQueues` carries no placement of keys, without which the topic cannot deduplicate.
    fn would_drop_deduplication(&self, topic: &Topic, config: &TopicConfig) -> bool {
        self.view.read(|state| {
            let history = state.catalog.placement_history(topic);
            let placement = history
                .filter(|history| history.deduplication().is_some())
                .and_then(|history| history.placement());
            placement.is_some_and(|placement| placement.queues != writable_hosts(config))
        })
    }

    /// Returns whether the topic is new.
    pub(super) async fn create_if_absent(
        &self,
        topic: &Topic,
        config: &TopicConfig,
        deadline: Instant,
    ) -> Result<bool, Error> {
        // Checked here too, so that clients which ask again and again add nothing to the log.
        let check = || self.view.read(|state| state.check_queue_limit(topic, config.queues));
        if check().is_err() {
            self.replica.catch_up(deadline).await?;
            check()?;
        }
        let put = PutTopic { topic: topic.clone(), config: config.clone(), create_only: true };
        Ok(is_new(&self.replica.propose(&Command::PutTopic(put), deadline).await?))
    }

    /// Proposes those of the subscriptions that are missing here.
    pub(crate) async fn add_subscriptions(
        &self,
        mut subscriptions: Vec<Subscribe>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let found = subscriptions.len();
        let max = queues::SUBSCRIPTIONS_PER_REQUEST;
        if found > max {
            return Err(Error::TooManyEntries { found, max });
        }
        self.replica.catch_up(deadline).await?;
        self.view.read(|state| {
            subscriptions.retain(|Subscribe { group, topic, .. }| {
                state.topic(topic).is_some() && state.subscribed_since(group, topic).is_none()
            });
        });
        if subscriptions.is_empty() {
            return Ok(());
        }
        let add = Command::AddSubscriptions(AddSubscriptions(subscriptions));
        self.replica.submit(add.encode(), deadline).await.map(drop)
    }

    /// Makes consumer groups wait for the messages of topics in which they have no offset here.
    pub(crate) async fn keep_unread(
        &self,
        mut subscriptions: Vec<Subscribe>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let level = self.view.read(|state| {
            subscriptions.retain(|Subscribe { group, topic, .. }| {
                state.topic(topic).is_some() && !state.has_position(group, topic)
            });
            state.level()
        });
        if subscriptions.is_empty() || level < KEEP_UNREAD {
            return Ok(());
        }

        let keep = Command::KeepUnread(KeepUnread(AddSubscriptions(subscriptions)));
        self.replica.administer(&keep, deadline).await
    }
}

fn check_local_time(topic: &Topic, ms: u64) -> Result<(), Error> {
    let why = match ms {
        _ if queues::is_internal(topic) => {
            "cannot be set: retries and dead letters always stay local"
        }
        ..1000 => "must be at least 1s",
        _ => return Ok(()),
    };
    Err(Error::BadSetting { field: "local time", why })
}

fn is_new(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::TopicPut { created, .. } => *created,
        other => unexpected(other),
    }
}
