//! Decides who wants a message: the member that reads it, or only another one of its consumer group.

use std::sync::Arc;

use proto::filter::Expression;
use proto::remoting::PropertyMap;
use proto::{Filter, classic::Message, tag_hash};

use super::MessageOps;
use crate::machine::rollouts::PutFilters;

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
    /// `None` if the reader's filter is unknown. It then gets only the messages that all want.
    own: Option<Matcher>,
    rollout: Vec<Matcher>,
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
    pub(crate) fn new(own: Option<&Filter>, rollout: &[Filter]) -> Self {
        Self { own: own.map(Matcher::new), rollout: rollout.iter().map(Matcher::new).collect() }
    }

    pub(crate) fn is_rollout(&self) -> bool {
        !self.rollout.is_empty()
    }

    /// Whether a filter needs more of a message than its tag.
    pub(crate) fn needs_message(&self) -> bool {
        self.own.iter().chain(&self.rollout).any(|matcher| matches!(matcher, Matcher::Sql(_)))
    }

    /// `None` unless the reader subscribes to a list of tags.
    pub(crate) fn own_tag_hashes(&self) -> Option<&[u64]> {
        match self.own.as_ref()? {
            Matcher::TagHashes(hashes) => Some(hashes),
            Matcher::All | Matcher::Sql(_) => None,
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

        let reader_wants = match &self.own {
            Some(own) => matches(own),
            None => self.rollout.iter().all(matches),
        };
        let has_unknown_filter =
            self.own.is_none() || self.rollout.len() >= PutFilters::MAX_FILTERS;

        if reader_wants {
            WantedBy::Reader
        } else if has_unknown_filter || self.rollout.iter().any(matches) {
            WantedBy::OtherMember
        } else {
            WantedBy::Nobody
        }
    }
}

impl MessageOps {
    pub(crate) fn wanted_by(&self, interests: &Interests, message: &Message) -> WantedBy {
        let tag = message.system_properties.as_ref().and_then(|system| system.tag.as_deref());
        let properties = PropertyMap::new(message, self.filter_cluster());
        interests.decide(tag_hash(tag.unwrap_or_default()), |sql| sql.matches_map(&properties))
    }
}
