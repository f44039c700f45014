//! The filter state of a receive call: which queue entries are known to match before delivery.

use std::collections::HashMap;

use crate::machine::MessageRef;
use crate::operations::messages::{Interests, WantedBy};

/// Decides which queue entries match a receive call's filter.
#[derive(Debug, Clone, Copy)]
pub(crate) enum FilterState<'a> {
    /// Matches every entry.
    All,
    /// Matches tags with these hashes.
    Tags(&'a [u64]),
    /// The tags of a rollout's filters.
    Rollout(&'a Interests),
    /// Results of evaluating an expression on the messages read so far.
    Evaluated(&'a Verdicts),
}

/// Whether a message matches the filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Wanted,
    /// No match: the message counts as consumed.
    Unwanted,
    /// Only another member wants the message, so it must not be skipped.
    ForOtherMember,
    /// Not evaluated yet: the message must be neither delivered nor skipped.
    Unknown,
}

impl Verdict {
    fn of(wanted_by: Option<WantedBy>) -> Self {
        match wanted_by {
            Some(WantedBy::Reader) => Self::Wanted,
            Some(WantedBy::OtherMember) => Self::ForOtherMember,
            Some(WantedBy::Nobody) => Self::Unwanted,
            None => Self::Unknown,
        }
    }
}

/// Results by queue entry. The log position in the key keeps identifying a message even if its topic
/// changes.
#[derive(Debug, Default)]
pub(crate) struct Verdicts(HashMap<MessageRef, WantedBy>);

impl Verdicts {
    pub(crate) fn add(&mut self, message: MessageRef, wanted_by: WantedBy) {
        self.0.insert(message, wanted_by);
    }
}

impl<'a> FilterState<'a> {
    /// Decides by tags where they are enough, and otherwise matches every entry.
    pub(crate) fn by_tags(interests: &'a Interests) -> Self {
        if interests.needs_message() {
            Self::All
        } else if interests.is_rollout() {
            Self::Rollout(interests)
        } else {
            interests.own_tag_hashes().map_or(Self::All, Self::Tags)
        }
    }

    /// Whether a queue's message with this tag hash matches.
    pub(crate) fn verdict(&self, at: MessageRef, tag_hash: u64) -> Verdict {
        match self {
            Self::Evaluated(verdicts) => Verdict::of(verdicts.0.get(&at).copied()),
            Self::All | Self::Tags(_) | Self::Rollout(_) => self.by_tag(tag_hash),
        }
    }

    /// The verdict as far as the tag decides it.
    pub(crate) fn by_tag(&self, tag_hash: u64) -> Verdict {
        Verdict::of(match self {
            Self::All => Some(WantedBy::Reader),
            Self::Tags(hashes) if hashes.contains(&tag_hash) => Some(WantedBy::Reader),
            Self::Tags(_) => Some(WantedBy::Nobody),
            Self::Rollout(interests) => Some(interests.by_tag(tag_hash)),
            Self::Evaluated(_) => None,
        })
    }

    /// Whether every entry matches.
    pub(crate) fn takes_all(&self) -> bool {
        matches!(self, Self::All)
    }
}
