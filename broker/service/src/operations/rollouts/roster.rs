//! Follows the members of one rollout, and derives from them the filters that it should record. Uses
//! no clock and no lock.
//!
//! A filter without members keeps its messages for a grace period, which stalls an ordered consumer
//! group. So such a group does not wait for a *superseded* filter: one that is older than a filter
//! with members. Its absence shows that the deploy has finished. The absence of the newest filter is
//! either a rollback or a restart of the new version.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use proto::Filter;

use crate::machine::rollouts::{FilterList, FilterStatus, RecordedFilter};

/// The grace period of a filter that nothing needs to wait for. A classic member that has reconnected
/// is unknown until its next heartbeat, for up to 30 s. Its pulls are safe only in a rollout.
pub(super) const SHORT_GRACE: Duration = Duration::from_secs(40);
/// An ordered consumer group waits this long for a superseded filter whose members were seen to leave.
pub(super) const DEPARTURE_TIME: Duration = Duration::from_secs(2);

/// A filter, and the ids of the members that have it now.
#[derive(Debug, Clone)]
pub(super) struct Present {
    pub(super) filter: Filter,
    pub(super) members: HashSet<String>,
}

/// The current members of a subscription, and the rules that apply to it.
#[derive(Debug)]
pub(super) struct Observation {
    /// In the order in which the filters first appeared.
    pub(super) present: Vec<Present>,
    /// The whole consumer group is down, so nothing shows which version will come back.
    pub(super) is_paused: bool,
    pub(super) is_ordered: bool,
    pub(super) full_grace: Duration,
    pub(super) now: Instant,
}

/// What this leader has seen of a rollout's members.
#[derive(Debug, Default)]
pub(super) struct Roster {
    tracked: Vec<Tracked>,
    /// The filter that was deployed last, if this leader has seen that happen.
    newest: Option<Filter>,
}

#[derive(Debug)]
struct Tracked {
    filter: Filter,
    /// Its members at the last observation.
    members: HashSet<String>,
    presence: Presence,
    /// `None` while it has members, or the rollout is paused.
    absent_since: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Presence {
    /// Its members may not have reported to this leader yet.
    NeverSeen,
    Present,
    Left,
}

impl Observation {
    pub(super) fn members_of(&self, filter: &Filter) -> Option<&HashSet<String>> {
        let present = self.present.iter().find(|present| present.filter == *filter);
        present.map(|present| &present.members)
    }

    fn is_superseded(&self, filter: &Filter, list: &[RecordedFilter]) -> bool {
        let mut newer = list.iter().rev().take_while(|known| known.filter != *filter);
        self.is_ordered && newer.any(|known| self.members_of(&known.filter).is_some())
    }
}

impl Roster {
    /// Takes an observation into account, and returns the list that should replace `recorded`. One
    /// filter alone is no rollout, so that list is empty.
    pub(super) fn update(
        &mut self,
        recorded: &[RecordedFilter],
        observation: &Observation,
    ) -> Vec<RecordedFilter> {
        let mut list = recorded.to_vec();
        for Present { filter, .. } in &observation.present {
            if !list.iter().any(|known| known.filter == *filter) {
                list.push(RecordedFilter { filter: filter.clone(), status: FilterStatus::Awaited });
                self.newest = Some(filter.clone());
            }
        }

        self.track(&list, observation);
        list.sort_by_key(|known| Some(&known.filter) == self.newest.as_ref());

        let mut kept = Vec::new();
        for known in &list {
            if self.remaining_grace(&known.filter, &list, observation) != Some(Duration::ZERO) {
                let status = self.status(known, &list, observation);
                kept.push(RecordedFilter { filter: known.filter.clone(), status });
            }
        }

        make_room(&mut kept, observation);
        if kept.len() == 1 {
            kept.clear();
        }
        kept
    }

    /// The time until a filter is retired; `None` if its grace period has not begun.
    pub(super) fn remaining_grace(
        &self,
        filter: &Filter,
        list: &[RecordedFilter],
        observation: &Observation,
    ) -> Option<Duration> {
        let absent_since = self.find(filter)?.absent_since?;

        let is_covered = observation.present.iter().any(|wider| covers(&wider.filter, filter));
        let grace = if is_covered || observation.is_superseded(filter, list) {
            observation.full_grace.min(SHORT_GRACE)
        } else {
            observation.full_grace
        };
        Some(grace.saturating_sub(observation.now.saturating_duration_since(absent_since)))
    }

    fn status(
        &self,
        known: &RecordedFilter,
        list: &[RecordedFilter],
        observation: &Observation,
    ) -> FilterStatus {
        if known.status == FilterStatus::Released || observation.present.is_empty() {
            return known.status;
        }
        let tracked = self.find(&known.filter).expect("every listed filter is tracked");
        if tracked.presence == Presence::Present || !observation.is_superseded(&known.filter, list)
        {
            return FilterStatus::Awaited;
        }

        let has_departed = tracked.presence == Presence::Left
            && tracked.absent_since.is_some_and(|since| since + DEPARTURE_TIME <= observation.now);
        if has_departed { FilterStatus::Departed } else { known.status }
    }

    fn find(&self, filter: &Filter) -> Option<&Tracked> {
        self.tracked.iter().find(|tracked| tracked.filter == *filter)
    }

    fn track(&mut self, list: &[RecordedFilter], observation: &Observation) {
        let is_listed = |filter: &Filter| list.iter().any(|known| known.filter == *filter);
        self.tracked.retain(|tracked| is_listed(&tracked.filter));
        for RecordedFilter { filter, .. } in list {
            if self.find(filter).is_none() {
                self.tracked.push(Tracked::new(filter.clone()));
            }
        }

        if let Some(present) =
            observation.present.iter().rfind(|present| self.is_resubscribed(present))
        {
            self.newest = Some(present.filter.clone());
        }
        self.tracked.iter_mut().for_each(|tracked| tracked.observe(observation));
    }

    /// Whether a member has just changed to this filter. A further instance that starts with it shows
    /// nothing: that may be a rollback, or a restart of the old version.
    fn is_resubscribed(&self, Present { filter, members }: &Present) -> bool {
        let tracked = self.find(filter).expect("every present filter is tracked");
        let mut joined = members.iter().filter(|id| !tracked.members.contains(*id));

        joined.any(|id| self.tracked.iter().any(|other| other.members.contains(id)))
    }
}

impl Tracked {
    fn new(filter: Filter) -> Self {
        Self { filter, members: HashSet::new(), presence: Presence::NeverSeen, absent_since: None }
    }

    fn observe(&mut self, observation: &Observation) {
        let members = observation.members_of(&self.filter);
        self.members = members.cloned().unwrap_or_default();

        if members.is_some() {
            self.presence = Presence::Present;
            self.absent_since = None;
            return;
        }

        if self.presence == Presence::Present {
            self.presence = Presence::Left;
        }
        let since = self.absent_since.unwrap_or(observation.now);
        self.absent_since = (!observation.is_paused).then_some(since);
    }
}

/// Retires older filters without members early, since a full list counts as wanting every message.
fn make_room(list: &mut Vec<RecordedFilter>, observation: &Observation) {
    while list.len() >= FilterList::MAX_FILTERS {
        let mut older = list[..list.len() - 1].iter();
        let absent = older.position(|known| observation.members_of(&known.filter).is_none());
        let Some(index) = absent else { break };
        list.remove(index);
    }
    list.truncate(FilterList::MAX_FILTERS);
}

/// Whether `wider` is known to match every message that `filter` matches.
pub(super) fn covers(wider: &Filter, filter: &Filter) -> bool {
    let Filter::Tags(wider_tags) = wider else { return wider == filter };
    let Some(wider) = wider_tags.hashes() else { return true };
    let Filter::Tags(tags) = filter else { return false };

    tags.hashes().is_some_and(|tags| tags.iter().all(|tag| wider.contains(tag)))
}
