//! The tree of histories: their order, and the entries that two of them share.

use std::collections::BTreeMap;

use commitlog::position::{LogId, LogIndex};
use commitlog::{EntryInfo, Reader};
use proto::raft_rpc as rpc;
use proto::standby::epoch_of;
use proto::standby_rpc::{Promotion, View};

use crate::membership::Region;

/// A replica that has missed more failovers than this counts its whole log as lost.
const MAX_ANCESTORS: usize = 16;
/// A superseded replica whose log ends more terms before a promotion must rejoin.
const MAX_TERM_ENDS: usize = 16;

/// Identifies a history within its group, and orders it. Two sets of standbys in one region can
/// choose the same epoch, so the time breaks a tie.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HistoryId {
    pub(super) epoch: u64,
    pub(super) time_ms: u64,
}

impl HistoryId {
    pub(super) fn of(view: &View) -> HistoryId {
        view.promotion.as_ref().map_or_else(HistoryId::default, |promotion| HistoryId {
            epoch: epoch_of(promotion.term),
            time_ms: promotion.time_ms,
        })
    }
}

/// Whether `view` is of a higher history than `other`.
pub(super) fn outranks(view: &View, other: &View) -> bool {
    if view.group_id == other.group_id {
        return HistoryId::of(view) > HistoryId::of(other);
    }

    // A restore keeps the epoch of its backup, but neither the promotion nor the standbys.
    let have_times = view.promotion.is_some() && other.promotion.is_some();
    let rank = |view: &View| {
        let has_had_two_regions = view.promotion.is_some() || !view.standbys.is_empty();
        let time_ms = have_times.then_some(HistoryId::of(view).time_ms);
        (time_ms, epoch_of(view.term), has_had_two_regions)
    };
    rank(view) > rank(other)
}

/// The first epoch of `region` from `lowest` on. The regions take turns, so that they never choose
/// the same one while they are cut off.
pub(super) fn epoch_for(region: Region, lowest: u64) -> u64 {
    match region {
        Region::First => lowest.next_multiple_of(2),
        Region::Second => lowest | 1,
    }
}

pub(super) fn log_id(id: rpc::LogId) -> LogId {
    LogId::new(id.term, id.index)
}

pub(super) fn wire_id(id: LogId) -> rpc::LogId {
    rpc::LogId { term: id.term.0, index: id.index.0 }
}

/// The ancestors of a promotion that continues the history of `parent`.
pub(super) fn ancestors_after(parent: &Promotion) -> Vec<Promotion> {
    let mut parent = parent.clone();
    let mut ancestors = std::mem::take(&mut parent.ancestors);
    parent.term_ends.clear();
    parent.removed_node_ids.clear();

    ancestors.insert(0, parent);
    ancestors.truncate(MAX_ANCESTORS);
    ancestors
}

/// Whether the promoted log has `entry`. `None` if the promotion does not list its term.
pub(super) fn contains(promotion: &Promotion, entry: LogId) -> Option<bool> {
    let ends = &promotion.term_ends;
    let has_entry = ends.iter().any(|end| end.term == entry.term.0 && end.index >= entry.index.0);
    (ends.last()?.term <= entry.term.0).then_some(has_entry)
}

/// The promotion at which the history of `theirs` parts from a log that ends with `last`, and whose
/// own last promotion is `ours`. `None` if they have no known history in common.
pub(super) fn fork<'a>(
    theirs: &'a Promotion,
    ours: Option<&'a Promotion>,
    last: LogId,
) -> Option<&'a Promotion> {
    let their_exits = exits(Some(theirs));
    let time_ms = ours.map_or(0, |promotion| promotion.time_ms);
    if let Some(exit) = their_exits.get(&HistoryId { epoch: epoch_of(last.term.0), time_ms }) {
        return Some(exit);
    }

    exits(ours).into_iter().rev().find_map(|(history, our_exit)| {
        let their_exit = *their_exits.get(&history)?;
        [our_exit, their_exit].into_iter().min_by_key(|exit| exit.base.map(log_id))
    })
}

/// A promotion and its ancestors, by the history that each has left.
fn exits(promotion: Option<&Promotion>) -> BTreeMap<HistoryId, &Promotion> {
    let ancestors = promotion.into_iter().flat_map(|promotion| &promotion.ancestors);
    let exits = promotion.into_iter().chain(ancestors).filter_map(|exit| {
        let left = HistoryId { epoch: epoch_of(exit.base?.term), time_ms: exit.parent_time_ms };
        Some((left, exit))
    });
    exits.collect()
}

/// The last entry of each recent term of a log that ends with `last`, the newest first.
pub(super) fn term_ends(log: &Reader, last: LogId) -> Result<Vec<LogId>, commitlog::Error> {
    let mut ends = vec![last];
    let mut term = last.term.0;
    while term > 0 && ends.len() < MAX_TERM_ENDS {
        let Some(entry) = last_up_to(log, LogId::new(term - 1, last.index.0))? else { break };
        term = entry.log_id.term.0;
        ends.push(entry.log_id);
    }
    Ok(ends)
}

/// The last entry whose id is at most `bound`, unless it is purged.
pub(super) fn last_up_to(
    log: &Reader,
    bound: LogId,
) -> Result<Option<EntryInfo>, commitlog::Error> {
    let state = log.state();
    let index_after = |id: Option<LogId>| id.map_or(0, |id| id.index.0 + 1);
    let mut indexes = index_after(state.purged)..index_after(state.last);

    let mut found = None;
    while !indexes.is_empty() {
        let middle = indexes.start.midpoint(indexes.end);
        match log.entry_info(LogIndex(middle)) {
            Ok(Some(entry)) if entry.log_id <= bound => {
                found = Some(entry);
                indexes.start = middle + 1;
            }
            Ok(_) => indexes.end = middle,
            Err(commitlog::Error::Purged { .. }) => {
                found = None;
                indexes.start = middle + 1;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use proto::standby::first_term;

    use super::*;

    /// A promotion into `epoch` that leaves the history of `parent` after entry `index`.
    fn promotion(parent: Option<&Promotion>, epoch: u64, index: u64) -> Promotion {
        Promotion {
            term: first_term(epoch),
            time_ms: epoch,
            base: Some(rpc::LogId { term: parent.map_or(1, |parent| parent.term), index }),
            parent_time_ms: parent.map_or(0, |parent| parent.time_ms),
            ancestors: parent.map(ancestors_after).unwrap_or_default(),
            ..Default::default()
        }
    }

    #[test]
    fn two_histories_part_where_the_first_of_them_left_their_common_one() {
        let first = promotion(None, 1, 10);
        let second = promotion(Some(&first), 2, 50);
        let resumed = promotion(None, 4, 30);
        let parts_after = |theirs, ours, term| {
            fork(theirs, ours, LogId::new(term, 99)).map(|exit| exit.base.unwrap().index)
        };

        assert_eq!(parts_after(&second, None, 1), Some(10));
        assert_eq!(parts_after(&second, Some(&first), first.term), Some(50));
        assert_eq!(parts_after(&resumed, Some(&second), second.term), Some(10));
        assert_eq!(parts_after(&resumed, None, first_term(3)), None);
    }
}
