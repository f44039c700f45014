//! The rules that give an acknowledged send its fate in one consumer group.

use serde::Serialize;

use super::accounts::{Account, Group, Removal, Topic};
use super::entry::Attempt;
use crate::history::Resolution;
use crate::operator::history::{Mode, Outcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::operator) enum Fate {
    Delivered,
    /// It repeats a send that was delivered to this consumer group.
    Repeat,
    RolledBack,
    Recalled,
    Purged,
    Expired,
    FilteredOut,
}

impl Fate {
    pub(in crate::operator) const ALL: [Self; 7] = [
        Self::Delivered,
        Self::Repeat,
        Self::RolledBack,
        Self::Recalled,
        Self::Purged,
        Self::Expired,
        Self::FilteredOut,
    ];
}

/// The fate of each acknowledged send of a message. The first rule that applies decides.
pub(super) fn of_sends(
    topic: &Topic<'_>,
    group: &Group,
    account: &Account<'_>,
) -> Vec<Option<Fate>> {
    let mut fates = Vec::new();
    for send in account.sends.iter().filter(|send| send.outcome == Outcome::Ok) {
        let fate = if is_rolled_back(send) {
            Some(Fate::RolledBack)
        } else if !group.has(send.id) {
            reason_for_absence(topic, group, account, send)
        } else if fates.contains(&Some(Fate::Delivered)) {
            Some(Fate::Repeat)
        } else {
            Some(Fate::Delivered)
        };
        fates.push(fate);
    }
    fates
}

/// The reason why the consumer group must not get this message, if there is one.
pub(super) fn forbidding_delivery(group: &Group, account: &Account<'_>) -> Option<Fate> {
    if account.sends.iter().all(|send| is_rolled_back(send)) {
        Some(Fate::RolledBack)
    } else if account.recall.is_confirmed() {
        Some(Fate::Recalled)
    } else if group.filters_out(account.first()) {
        Some(Fate::FilteredOut)
    } else if account.purge.is_confirmed() && group.mode == Mode::FinalRead {
        // Any other consumer may have read it before the purge.
        Some(Fate::Purged)
    } else {
        None
    }
}

fn reason_for_absence(
    topic: &Topic<'_>,
    group: &Group,
    account: &Account<'_>,
    send: &Attempt,
) -> Option<Fate> {
    if account.recall != Removal::None {
        Some(Fate::Recalled)
    } else if group.filters_out(send) {
        Some(Fate::FilteredOut)
    } else if repeats_delivered(topic, group, account, send) {
        Some(Fate::Repeat)
    } else if account.purge != Removal::None {
        Some(Fate::Purged)
    } else if has_expired(topic, group, account) {
        Some(Fate::Expired)
    } else {
        None
    }
}

fn is_rolled_back(send: &Attempt) -> bool {
    send.decision
        .is_some_and(|decision| decision != Resolution::Commit || send.outcome != Outcome::Ok)
}

/// Whether the consumer group got another message that held the key of this one.
fn repeats_delivered(
    topic: &Topic<'_>,
    group: &Group,
    account: &Account<'_>,
    send: &Attempt,
) -> bool {
    let Some(key) = send.key.as_deref() else { return false };
    let first = account.first();

    topic.keys[key].iter().filter(|id| group.has(**id)).any(|id| {
        let holder = &topic.messages[id];
        // Among transactions the first commit wins, which need not be that of the first send.
        let came_first = send.decision.is_some() || holder.first().began_ms <= send.ended_ms;
        !is_purged_before(holder, first) && !is_purged_before(account, holder.first()) && came_first
    })
}

/// A purge frees the key, so messages on its two sides do not repeat each other.
fn is_purged_before(account: &Account<'_>, send: &Attempt) -> bool {
    matches!(account.purge, Removal::Confirmed { ms } if ms <= send.began_ms)
}

/// Whether the retention time had passed when the consumer group reached the end of the topic.
/// No message expires for a consumer group that was storing its position before the send.
fn has_expired(topic: &Topic<'_>, group: &Group, account: &Account<'_>) -> bool {
    let Some(retention_ms) = topic.retention_ms else { return false };
    let sent_ms = account.first().began_ms;

    let commits = !matches!(group.mode, Mode::Broadcast(_) | Mode::FinalRead);
    let is_waiting = commits && group.delivered_ms.values().any(|ms| *ms < sent_ms);
    !is_waiting && group.drained_ms.is_some_and(|drained_ms| sent_ms + retention_ms <= drained_ms)
}
