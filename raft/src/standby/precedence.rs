//! Decides which of two histories goes on: that of the later command, unless that is a promotion
//! whose region was stopped before it stored a message. Both sides apply this rule. See decision 53.

use std::time::Duration;

use proto::Timestamp;
use proto::standby_rpc::View;
use tokio::time::Instant;

use super::lineage::outranks;

/// A region that has no leader for longer than this counts as stopped.
const MAX_ELECTION_TIME: Duration = Duration::from_secs(10);

/// Whether `higher` outranks `lower`, and the history of `lower` goes on all the same.
pub(super) fn prevails(lower: &View, higher: &View) -> bool {
    let Some(lower_time) = command_time(lower) else { return false };
    let Some(higher_time) = command_time(higher) else { return false };

    // A group that formed empty at the old addresses has none of the data.
    let has_data = lower.group_id == higher.group_id
        || lower.activity.is_some_and(|activity| activity.is_restored);
    if !has_data || !outranks(higher, lower) {
        return false;
    }

    if lower_time > higher_time { !gives_way(lower, higher) } else { gives_way(higher, lower) }
}

/// The time of the promotion, resumption or restore that began a history, or 0 if none did. `None`
/// if that is unknown, as below feature level 10.
fn command_time(view: &View) -> Option<u64> {
    let activity = view.activity?;
    let time_ms = match &view.promotion {
        Some(promotion) => promotion.time_ms,
        None if activity.is_restored => activity.restored_ms,
        None => return Some(0),
    };
    (time_ms > 0).then_some(time_ms)
}

/// Whether the history of the `later` command gives way to the `earlier` one.
fn gives_way(later: &View, earlier: &View) -> bool {
    let (Some(promotion), Some(activity)) = (&later.promotion, later.activity) else {
        return false;
    };

    // A resumption removes no voters. Unapplied entries need not be messages: the leader that
    // applies them reports again.
    let is_failover = !promotion.removed_node_ids.is_empty();
    let was_stopped = activity.running_since_ms > promotion.time_ms;
    let last_send_ms = activity.last_applied_send_ms.unwrap_or(activity.last_send_ms);
    let has_served = last_send_ms >= promotion.time_ms;
    let other_has_served =
        earlier.activity.is_some_and(|activity| activity.last_send_ms > promotion.time_ms);

    is_failover && was_stopped && !has_served && other_has_served
}

/// The time since which this node's region has run without a standstill.
#[derive(Debug, Default)]
pub(crate) struct Uptime {
    since: Timestamp,
    /// When this node last saw a leader or a promotion. `None` until the first update.
    last_sign: Option<Instant>,
    vote_epoch: u64,
}

impl Uptime {
    /// Must be called every few seconds, so that a gap shows a paused process.
    pub(super) fn update(
        &mut self,
        sees_leader: bool,
        vote_epoch: u64,
        now: Timestamp,
    ) -> Timestamp {
        let is_promotion = vote_epoch > self.vote_epoch;
        self.vote_epoch = vote_epoch;

        let has_stood_still =
            self.last_sign.is_none_or(|sign| sign.elapsed() > MAX_ELECTION_TIME && !is_promotion);
        if has_stood_still {
            self.since = now;
        }
        if sees_leader || is_promotion || self.last_sign.is_none() {
            self.last_sign = Some(Instant::now());
        }
        self.since
    }

    pub(super) fn stands_still(&self) -> bool {
        self.last_sign.is_some_and(|sign| sign.elapsed() > MAX_ELECTION_TIME)
    }

    /// Takes the time of another member, so that a rolling restart is no standstill.
    pub(super) fn extend_to(&mut self, since: Timestamp) {
        self.since = self.since.min(since);
    }

    /// Records a promotion that this node has made at `time`.
    pub(super) fn begin(&mut self, time: Timestamp) {
        self.since = time;
        self.last_sign = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use proto::standby::first_term;
    use proto::standby_rpc::{Activity, Promotion};

    use super::*;

    const PROMOTED_AT: u64 = 100;

    fn original(running_since_ms: u64, last_send_ms: u64) -> View {
        let activity = Activity { running_since_ms, last_send_ms, ..Default::default() };

        View { activity: Some(activity), ..Default::default() }
    }

    fn promoted(running_since_ms: u64, last_send_ms: u64) -> View {
        let promotion = Promotion {
            term: first_term(1),
            time_ms: PROMOTED_AT,
            removed_node_ids: vec![1],
            ..Default::default()
        };

        let mut view = original(running_since_ms, last_send_ms);
        view.term = promotion.term;
        view.promotion = Some(promotion);
        view
    }

    fn resumed(running_since_ms: u64, last_send_ms: u64) -> View {
        let mut view = promoted(running_since_ms, last_send_ms);
        view.promotion.as_mut().unwrap().removed_node_ids.clear();
        view
    }

    fn restored(restored_ms: u64) -> View {
        let mut view = original(restored_ms, 50);
        view.group_id = "restored".into();
        let activity = view.activity.as_mut().unwrap();
        activity.is_restored = true;
        activity.restored_ms = restored_ms;
        view
    }

    #[test]
    fn the_later_command_goes_on_unless_it_is_an_unused_failover() {
        let cases = [
            ("it has served, and was restarted", original(600, 700), promoted(500, 150), false),
            ("it runs, and no client has moved", original(0, 900_000), promoted(100, 90), false),
            ("it was stopped unused", original(0, 400), promoted(500, 90), true),
            ("neither has served", original(600, 95), promoted(500, 90), false),
            ("a resumed region was stopped", original(0, 400), resumed(500, 90), false),
            ("a later restore", restored(200), promoted(100, 900), true),
            ("an earlier restore", restored(80), promoted(100, 90), false),
        ];
        for (case, lower, higher, expected) in cases {
            assert_eq!(prevails(&lower, &higher), expected, "{case}");
        }
    }
}
