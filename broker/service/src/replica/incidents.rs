//! The recent requests that a guard, a quota or a missing permission has kept from their messages.
//! Diagnoses read them, and they bound the rate of the guards' log lines.

use std::collections::HashMap;
use std::fmt::Display;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use proto::{ConsumerGroup, Topic};

use crate::monitoring::guards::Guard;

/// An incident is over when it has not recurred for this long. That outlasts a long poll, and the
/// interval of a classic client's heartbeats.
const INCIDENT_TIMEOUT: Duration = Duration::from_secs(45);
/// An incident that goes on is logged once in this interval.
const LOG_INTERVAL: Duration = Duration::from_mins(1);
/// Maximum log lines of all consumer groups in one [`LOG_INTERVAL`].
const MAX_LINES: usize = 1000;
/// Maximum consumer groups with incidents of one cause, and incidents of each. Further ones are
/// neither kept nor logged.
const MAX_GROUPS: usize = 4096;
const MAX_PER_GROUP: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Cause {
    Guard(Guard),
    Quota,
    MissingPermission,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Incident {
    pub(crate) cause: Cause,
    pub(crate) topic: Option<Topic>,
    /// Empty if it is unknown.
    pub(crate) client: String,
}

impl Incident {
    pub(crate) fn new(cause: Cause, topic: Option<&Topic>, client: Option<&str>) -> Self {
        Self { cause, topic: topic.cloned(), client: client.unwrap_or_default().to_owned() }
    }
}

#[derive(Debug)]
struct Occurrences {
    last: Instant,
    last_reason: String,
    logged: Option<Instant>,
    /// Those since the last log line.
    suppressed: u64,
}

impl Occurrences {
    fn is_current(&self, now: Instant) -> bool {
        now < self.last + INCIDENT_TIMEOUT
    }
}

type ByGroup = HashMap<ConsumerGroup, HashMap<Incident, Occurrences>>;

#[derive(Debug, Default)]
pub(crate) struct Incidents(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    /// Each cause has limits of its own, so that a flood of one hides no other.
    by_cause: HashMap<Cause, ByGroup>,
    lines_since: Option<Instant>,
    lines: usize,
}

impl Incidents {
    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }

    /// If a log line is due, returns the number of occurrences since the last one.
    pub(crate) fn note(
        &self,
        group: &ConsumerGroup,
        incident: Incident,
        reason: &dyn Display,
    ) -> Option<u64> {
        self.lock().note(group, incident, reason.to_string(), Instant::now())
    }

    /// The current incidents of one cause, each with its last reason.
    pub(crate) fn current(&self, group: &ConsumerGroup, cause: Cause) -> Vec<(Incident, String)> {
        let now = Instant::now();
        let table = self.lock();
        let of_group = table.by_cause.get(&cause).and_then(|by_group| by_group.get(group));

        let current = of_group.into_iter().flatten().filter(|(_, seen)| seen.is_current(now));
        current.map(|(incident, seen)| (incident.clone(), seen.last_reason.clone())).collect()
    }

    /// Forgets the incidents that are over.
    pub(crate) fn prune(&self) {
        let now = Instant::now();
        for by_group in self.lock().by_cause.values_mut() {
            by_group.retain(|_, incidents| {
                incidents.retain(|_, seen| seen.is_current(now));
                !incidents.is_empty()
            });
        }
    }
}

impl Table {
    fn note(
        &mut self,
        group: &ConsumerGroup,
        incident: Incident,
        reason: String,
        now: Instant,
    ) -> Option<u64> {
        let is_logged = matches!(incident.cause, Cause::Guard(_));
        let by_group = self.by_cause.entry(incident.cause).or_default();
        if by_group.len() >= MAX_GROUPS && !by_group.contains_key(group) {
            return None;
        }
        let incidents = by_group.entry(group.clone()).or_default();
        if incidents.len() >= MAX_PER_GROUP && !incidents.contains_key(&incident) {
            return None;
        }

        let first =
            Occurrences { last: now, last_reason: String::new(), logged: None, suppressed: 0 };
        let seen = incidents.entry(incident).or_insert(first);
        seen.last = now;
        seen.last_reason = reason;

        let is_over =
            |since: Option<Instant>, interval| since.is_none_or(|at| now >= at + interval);
        if is_over(self.lines_since, LOG_INTERVAL) {
            self.lines_since = Some(now);
            self.lines = 0;
        }
        let is_due = is_logged && is_over(seen.logged, LOG_INTERVAL);
        if !is_due || self.lines >= MAX_LINES {
            seen.suppressed += 1;
            return None;
        }

        self.lines += 1;
        seen.logged = Some(now);
        Some(std::mem::take(&mut seen.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(table: &mut Table, group: usize, client: usize, now: Instant) -> Option<u64> {
        let client = client.to_string();
        let incident = Incident::new(Cause::Guard(Guard::Handovers), None, Some(&client));
        table.note(&format!("g{group}").parse().unwrap(), incident, String::new(), now)
    }

    #[test]
    fn an_incident_is_logged_once_in_an_interval() {
        let table = &mut Table::default();
        let now = Instant::now();

        assert_eq!(note(table, 0, 0, now), Some(0));
        assert_eq!(note(table, 0, 0, now), None);
        assert_eq!(note(table, 0, 1, now), Some(0));
        assert_eq!(note(table, 0, 0, now + LOG_INTERVAL), Some(1));
    }

    #[test]
    fn floods_of_clients_and_of_consumer_groups_are_bounded() {
        let table = &mut Table::default();
        let now = Instant::now();

        let of_one = (0..2 * MAX_LINES).filter_map(|client| note(table, 0, client, now)).count();
        assert_eq!(of_one, MAX_PER_GROUP);

        let of_others = (1..2 * MAX_GROUPS).filter_map(|group| note(table, group, 0, now)).count();
        assert_eq!(of_one + of_others, MAX_LINES);
        assert_eq!(table.by_cause.values().map(HashMap::len).sum::<usize>(), MAX_GROUPS);
    }
}
