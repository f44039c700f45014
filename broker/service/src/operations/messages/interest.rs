//! Decides who wants a message: the member that reads it, or only another one of its consumer group.

use std::sync::Arc;

use proto::encoded_message::borrowed::BorrowedMessage;
use proto::filter::Expression;
use proto::remoting::PropertyMap;
use proto::{Filter, tag_hash};

use super::MessageOps;
use crate::machine::rollouts::{FilterList, RolloutFilters};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WantedBy {
    Reader,
    /// The reader must neither get the message nor skip it.
    OtherMember,
    Nobody,
}

/// The filter of the member that reads, and those of its consumer group's rollout.
#[derive(Debug, Clone)]
pub(crate) struct Interests {
    /// The reader's filter. If that is unknown, these are all filters of the rollout, and the reader
    /// gets only the messages that each of them wants.
    own: Vec<Matcher>,
    is_own_known: bool,
    /// The filters for which messages are held.
    awaited: Vec<Matcher>,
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
        }
    }

    /// Whether another member may want a message that the reader rejects.
    pub(crate) fn is_rollout(&self) -> bool {
        !self.awaited.is_empty() || !self.is_own_known
    }

    /// Whether a filter needs more of a message than its tag.
    pub(crate) fn needs_message(&self) -> bool {
        self.own.iter().chain(&self.awaited).any(|matcher| matches!(matcher, Matcher::Sql(_)))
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
        message: &BorrowedMessage<'_>,
    ) -> WantedBy {
        let tag = message.tag();
        let properties = PropertyMap::new(message, self.filter_cluster());
        interests.decide(tag_hash(tag.unwrap_or_default()), |sql| sql.matches_map(&properties))
    }
}
