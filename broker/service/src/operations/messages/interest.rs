//! Decides whether a reader gets a message. Pulls and pops ask only here, so they need not know why
//! not: its own filter, the rollout of its consumer group, or the lanes that divide the topic.

use std::sync::Arc;

use proto::encoded_message::borrowed::BorrowedMessage;
use proto::filter::Expression;
use proto::remoting::PropertyMap;
use proto::{Filter, QueueId, TagFilter, Topic, tag_hash};

use super::{MessageOps, StoredMessage};
use crate::machine::rollouts::{FilterList, RolloutFilters};
use crate::machine::{MessageRef, QueueEntry, Share};
use crate::replica::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WantedBy {
    Reader,
    /// The reader must neither get the message nor skip it.
    OtherMember,
    Nobody,
}

/// The filter of the member that reads, those of its consumer group's rollout, and its share.
#[derive(Debug, Clone)]
pub(crate) struct Interests {
    /// The reader's filter. If that is unknown, these are all filters of the rollout, and the reader
    /// gets only the messages that each of them wants.
    own: Vec<Matcher>,
    is_own_known: bool,
    /// The filters for which messages are held.
    awaited: Vec<Matcher>,
    share: Option<Share>,
}

#[derive(Debug, Clone)]
enum Matcher {
    All,
    TagHashes(Vec<u64>),
    Sql(Arc<Expression>),
}

impl Matcher {
    fn new(filter: &Filter) -> Self {
        match filter {
            Filter::Tags(tags) => tags.hashes().map_or(Self::All, Self::TagHashes),
            Filter::Sql(expression) => Self::Sql(Arc::clone(expression)),
        }
    }
}

impl Interests {
    pub(crate) fn new(own: Option<&Filter>, rollout: Option<&RolloutFilters>) -> Self {
        let recorded = rollout.into_iter().flat_map(|rollout| &rollout.filters);
        let awaited = rollout.into_iter().flat_map(RolloutFilters::awaited);
        Self {
            own: match own {
                Some(own) => vec![Matcher::new(own)],
                None => recorded.map(|known| Matcher::new(&known.filter)).collect(),
            },
            is_own_known: own.is_some(),
            awaited: awaited.map(Matcher::new).collect(),
            share: None,
        }
    }

    /// The interests of a reader without a filter.
    pub(crate) fn of_share(share: Option<Share>) -> Self {
        Self::new(Some(&Filter::Tags(TagFilter::ALL)), None).within(share)
    }

    /// No member wants a message outside the consumer group's share.
    pub(crate) fn within(self, share: Option<Share>) -> Self {
        Self { share, ..self }
    }

    /// Whether another member may want a message that the reader rejects.
    pub(crate) fn is_rollout(&self) -> bool {
        !self.awaited.is_empty() || !self.is_own_known
    }

    /// Whether a filter needs more of a message than its tag.
    pub(crate) fn needs_message(&self) -> bool {
        let is_sql = |matcher: &Matcher| matches!(matcher, Matcher::Sql(_));
        self.share.is_some() || self.own.iter().chain(&self.awaited).any(is_sql)
    }

    /// `None` unless the reader subscribes to a list of tags.
    pub(crate) fn own_tag_hashes(&self) -> Option<&[u64]> {
        match &self.own[..] {
            [Matcher::TagHashes(hashes)] => Some(hashes),
            _ => None,
        }
    }

    /// SQL filters count as matching, so check [`Self::needs_message`] first.
    pub(crate) fn by_tag(&self, tag_hash: u64) -> WantedBy {
        self.decide(tag_hash, |_| true)
    }

    fn decide(&self, tag_hash: u64, evaluate: impl Fn(&Expression) -> bool) -> WantedBy {
        let matches = |matcher: &Matcher| match matcher {
            Matcher::All => true,
            Matcher::TagHashes(hashes) => hashes.contains(&tag_hash),
            Matcher::Sql(expression) => evaluate(expression),
        };

        let has_unknown_filter =
            !self.is_own_known || self.awaited.len() >= FilterList::MAX_FILTERS;

        if self.own.iter().all(matches) {
            WantedBy::Reader
        } else if has_unknown_filter || self.awaited.iter().any(matches) {
            WantedBy::OtherMember
        } else {
            WantedBy::Nobody
        }
    }
}

impl MessageOps {
    pub(crate) fn wanted_by(
        &self,
        interests: &Interests,
        at: MessageRef,
        message: &BorrowedMessage<'_>,
    ) -> WantedBy {
        if interests.share.as_ref().is_some_and(|share| !self.is_in_share(share, at, message)) {
            return WantedBy::Nobody;
        }

        let tag = message.tag();
        let properties = PropertyMap::new(message, self.filter_cluster());
        interests.decide(tag_hash(tag.unwrap_or_default()), |sql| sql.matches_map(&properties))
    }

    pub(crate) fn wants_stored(
        &self,
        interests: &Interests,
        stored: StoredMessage<'_>,
    ) -> Result<WantedBy, Error> {
        self.as_filtered(stored, |message| self.wanted_by(interests, stored.at, message))
    }

    /// Who wants the message of an entry. It may block.
    pub(crate) fn examine(
        &self,
        topic: &Topic,
        queue: QueueId,
        entry: &QueueEntry,
        interests: &Interests,
    ) -> Result<WantedBy, Error> {
        if !interests.needs_message() {
            return Ok(interests.by_tag(entry.tag_hash));
        }

        if self.view.is_lost(entry.position) {
            return Ok(WantedBy::Nobody);
        }
        let Some(bytes) = self.view.read_message(topic, MessageRef::new(queue, entry))? else {
            // It has expired.
            return Ok(WantedBy::Nobody);
        };
        self.wants_stored(interests, StoredMessage::new(topic, queue, entry, &bytes))
    }

    /// A message that was resent to one consumer group is that group's, whatever the lanes take.
    fn is_in_share(&self, share: &Share, at: MessageRef, message: &BorrowedMessage<'_>) -> bool {
        let Share { group, topic, division, .. } = share;
        let lane = share.is_lane.then_some(group);
        let belongs =
            division.belongs_to(lane, (at.queue, at.offset), message, self.filter_cluster());

        // The queues themselves keep a resent message from the others. A closing lane reads no queue.
        if belongs && share.is_readable() {
            return true;
        }
        self.view
            .read(|state| state.is_resent_to(group, topic, at.queue, at.offset))
            .unwrap_or(belongs)
    }
}
