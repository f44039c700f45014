//! The placement of a topic's keys and its deduplication after a change. No I/O.

use proto::{
    BrokerName,
    admin::{Deduplication, Error, KeyPlacement, Placement, TopicKeys, TopicSpec},
    placement::{DEFAULT_MAX_KEYS, DEFAULT_WINDOW_MS, DedupRule, MAX_QUEUES, writable},
    spec::StoredTopic,
    v2::MessageType,
};

use crate::admin::fanout::rejected;

/// A topic before and after a change of its route.
#[derive(Clone, Copy)]
pub(super) struct RouteChange<'a> {
    pub(super) old: &'a StoredTopic,
    pub(super) new: &'a StoredTopic,
    pub(super) named: &'a TopicSpec,
    /// The whole topic moves to this broker group.
    pub(super) moves_to: Option<&'a BrokerName>,
}

impl RouteChange<'_> {
    /// Whether the writable queues of an existing topic change.
    pub(super) fn moves_keys(&self) -> bool {
        let before = writable_queues(self.old);
        !before.is_empty() && before != writable_queues(self.new)
    }

    pub(super) fn accepts(&self, kind: MessageType) -> bool {
        self.new.info.config.as_ref().is_some_and(|config| config.accepts.contains(&kind.into()))
    }

    /// Whether classic producers are known to order their messages by queue.
    pub(super) fn is_ordered(&self) -> bool {
        let mut options = self.new.queues.values().filter_map(|host| host.options.as_ref());
        self.new
            .info
            .config
            .as_ref()
            .is_some_and(|config| config.accepts == [i32::from(MessageType::Fifo)])
            || options.any(|options| options.order() || options.static_queues.is_some())
    }

    /// `None` for a topic that needs no keys, or that is too large for them.
    pub(super) fn keys(&self) -> Result<Option<TopicKeys>, Error> {
        let deduplication = self.deduplication()?;
        let need = match (&deduplication, self.moves_to) {
            (Some(_), _) => Some("deduplication"),
            (None, Some(_)) => Some("moving a whole topic"),
            (None, None) => None,
        };
        let placement = self.placement().filter(|_| !self.accepts(MessageType::Lite));
        match (need, &placement) {
            (Some(what), _) if self.accepts(MessageType::Lite) => {
                Err(rejected(format!("{what} is not available for a topic of lite topics")))
            }
            (Some(what), None) => {
                Err(rejected(format!("{what} needs at most {MAX_QUEUES} writable queues in all")))
            }
            (None, None) => Ok(None),
            (_, Some(_)) => Ok(Some(TopicKeys { placement, deduplication })),
        }
    }

    /// Whether the topic should have keys after the change.
    fn wants_keys(&self) -> bool {
        self.old.keys().is_some()
            || !self.named.dedup_key().is_empty()
            || self.moves_to.is_some()
            || self.moves_keys() && self.accepts(MessageType::Fifo)
    }

    fn placement(&self) -> Option<KeyPlacement> {
        if !self.wants_keys() {
            return None;
        }
        let after = writable_queues(self.new);
        let stored = self.old.keys().and_then(|keys| keys.placement.clone());
        let Some(current) = stored.or_else(|| KeyPlacement::initial(writable_queues(self.old)))
        else {
            return KeyPlacement::initial(after);
        };
        let version = self.new.info.version;
        match self.moves_to {
            _ if current.queues == after => Some(current),
            Some(to) => Some(current.moved(to.as_str(), version)),
            None => current.changed(after, version),
        }
    }

    fn deduplication(&self) -> Result<Option<Deduplication>, Error> {
        let old = self.old.keys().and_then(|keys| keys.deduplication.clone());
        let mut settings = old.unwrap_or_default();
        let named = self.named;
        settings.key = named.dedup_key.clone().unwrap_or(settings.key);
        if settings.key.is_empty() {
            if named.dedup_window_ms() != 0 || named.dedup_max_keys() != 0 {
                return Err(rejected("a dedup window or limit needs a dedup key".to_owned()));
            }
            if named.dedup_refuse_conflicts() {
                return Err(rejected("dedup_refuse_conflicts needs a dedup key".to_owned()));
            }
            if named.dedup_spread() {
                return Err(rejected("dedup_spread needs a dedup key".to_owned()));
            }
            return Ok(None);
        }

        // Under `id` there are no conflicts, so `false` must not outlast that rule unless it is needed.
        let is_idle = settings.rule() == Some(DedupRule::Id) && !named.dedup_refuse_conflicts();
        if !is_idle || settings.refuse_conflicts.is_some() {
            settings.refuse_conflicts = named.dedup_refuse_conflicts.or(settings.refuse_conflicts);
        }
        if settings.refuses_conflicts() && settings.rule() == Some(DedupRule::Id) {
            return Err(rejected(
                "dedup_refuse_conflicts must be false with the dedup key id, under which a message \
                 with other content is stored"
                    .to_owned(),
            ));
        }

        let or_default = |value: u64, default: u64| if value == 0 { default } else { value };
        settings.window_ms =
            or_default(named.dedup_window_ms.unwrap_or(settings.window_ms), DEFAULT_WINDOW_MS);
        settings.max_keys =
            or_default(named.dedup_max_keys.unwrap_or(settings.max_keys), DEFAULT_MAX_KEYS);
        settings.spread = named
            .dedup_spread
            .unwrap_or_else(|| self.old.keys().is_some_and(TopicKeys::has_spread));
        settings.keeps_queue = !settings.spread || self.is_ordered();
        Ok(Some(settings))
    }
}

pub(super) fn writable_queues(topic: &StoredTopic) -> Vec<Placement> {
    writable(topic.info.placement.iter().map(|host| (host.broker_name.as_str(), host.queues)))
}
