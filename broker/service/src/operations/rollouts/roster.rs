//! Follows the members of one rollout, and derives from them the filters that it should record. Uses
//! no clock and no lock.
//!
//! When an older filter loses its members, the deploy has finished. When the newest one does, that is
//! either a rollback or a restart of the new version. So only the newest has a long grace period.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use proto::Filter;

use crate::machine::rollouts::{FilterStatus, PutFilters, RecordedFilter};

/// The grace period of an older filter. A classic member that has reconnected is unknown until its
/// next heartbeat, for up to 30 s. Its pulls are safe only while the rollout lasts.
pub(super) const SHORT_GRACE: Duration = Duration::from_secs(40);
/// An ordered consumer group waits this long for an older filter whose members were seen to leave.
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
    /// Whether a filter becomes [`FilterStatus::Departed`] once its members have left.
    pub(super) marks_departures: bool,
    /// The grace period of the newest filter.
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
    /// Its current and recent members, with the time at which each was last present.
    members: HashMap<String, Instant>,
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

        let Some(newest) = list.last().map(|known| known.filter.clone()) else { return list };
        list.retain(|known| {
            let remaining = self.remaining_grace(&known.filter, &newest, observation);
            remaining != Some(Duration::ZERO)
        });
        for known in &mut list {
            known.status = self.status(known, &newest, observation);
        }

        make_room(&mut list, observation);
        if list.len() == 1 {
            list.clear();
        }
        list
    }

    /// The time until a filter is retired; `None` if its grace period has not begun.
    pub(super) fn remaining_grace(
        &self,
        filter: &Filter,
        newest: &Filter,
        observation: &Observation,
    ) -> Option<Duration> {
        let absent_since = self.find(filter)?.absent_since?;

        let is_covered = observation.present.iter().any(|wider| covers(&wider.filter, filter));
        let grace = if filter == newest && !is_covered {
            observation.full_grace
        } else {
            observation.full_grace.min(SHORT_GRACE)
        };
        Some(grace.saturating_sub(observation.now.saturating_duration_since(absent_since)))
    }

    fn status(
        &self,
        known: &RecordedFilter,
        newest: &Filter,
        observation: &Observation,
    ) -> FilterStatus {
        if known.status == FilterStatus::Released {
            return FilterStatus::Released;
        }
        let tracked = self.find(&known.filter).expect("every listed filter is tracked");
        if known.filter == *newest || tracked.presence == Presence::Present {
            return FilterStatus::Awaited;
        }

        let has_departed = tracked.presence == Presence::Left
            && tracked.absent_since.is_some_and(|since| since + DEPARTURE_TIME <= observation.now);
        if has_departed && observation.marks_departures {
            FilterStatus::Departed
        } else {
            known.status
        }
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

        if let Some(present) = observation.present.iter().rfind(|present| self.is_deployed(present))
        {
            self.newest = Some(present.filter.clone());
        }
        self.tracked.iter_mut().for_each(|tracked| tracked.observe(observation));
    }

    /// Whether a member has just changed to this filter, or the filter is back with other members
    /// than before. A member that only reconnects changes nothing.
    fn is_deployed(&self, Present { filter, members }: &Present) -> bool {
        let tracked = self.find(filter).expect("every present filter is tracked");
        let joined = Vec::from_iter(members.iter().filter(|id| !tracked.members.contains_key(*id)));

        let had_another =
            |id: &&String| self.tracked.iter().any(|other| other.members.contains_key(*id));
        let are_all_new = !joined.is_empty() && joined.len() == members.len();
        let is_back = tracked.presence == Presence::Left && are_all_new;
        is_back || joined.iter().any(had_another)
    }
}

impl Tracked {
    fn new(filter: Filter) -> Self {
        Self { filter, members: HashMap::new(), presence: Presence::NeverSeen, absent_since: None }
    }

    fn observe(&mut self, observation: &Observation) {
        let now = observation.now;
        let is_present = |id: &String| observation.present.iter().any(|to| to.members.contains(id));
        // Those that have another filter now are forgotten, and the others added again below.
        self.members.retain(|id, _| !is_present(id));

        if let Some(members) = observation.members_of(&self.filter) {
            self.members.retain(|_, last_present| now < *last_present + SHORT_GRACE);
            self.members.extend(members.iter().map(|id| (id.clone(), now)));
            self.presence = Presence::Present;
            self.absent_since = None;
            return;
        }

        if self.presence == Presence::Present {
            self.presence = Presence::Left;
        }
        self.absent_since = (!observation.is_paused).then(|| self.absent_since.unwrap_or(now));
    }
}

/// Retires older filters without members early, since a full list counts as wanting every message.
fn make_room(list: &mut Vec<RecordedFilter>, observation: &Observation) {
    while list.len() >= PutFilters::MAX_FILTERS {
        let mut older = list[..list.len() - 1].iter();
        let absent = older.position(|known| observation.members_of(&known.filter).is_none());
        let Some(index) = absent else { break };
        list.remove(index);
    }
    list.truncate(PutFilters::MAX_FILTERS);
}

/// Whether `wider` is known to match every message that `filter` matches.
pub(super) fn covers(wider: &Filter, filter: &Filter) -> bool {
    let Filter::Tags(wider_tags) = wider else { return wider == filter };
    let Some(wider) = wider_tags.hashes() else { return true };
    let Filter::Tags(tags) = filter else { return false };

    tags.hashes().is_some_and(|tags| tags.iter().all(|tag| wider.contains(tag)))
}
