//! The limits that delete messages, as they are in force on this replica.
//!
//! A live setting comes first, and then the value that the voters agreed on. This node's own value
//! stands in while that is unknown, but nothing is deleted by it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::tunables::TransactionSettings;
use super::view::log::View;
use super::{Replica, RetentionSettings};
use crate::machine::catalog::agreed_limits::AgreedLimits;
use crate::settings::Entry;
use crate::settings::deletion::{DeletionLimit, LimitValues};

/// The origins in `getBrokerConfig` of a value that differs from this node's own.
const AGREED: &str = "broker group";
const INHERITED: &str = "inherited";

/// The result of the leader's latest poll of the voters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) agreed: AgreedLimits,
    /// The majority's values, which may be shorter than the agreed ones.
    pub(crate) voted: LimitValues,
}

#[derive(Debug, Default)]
pub(crate) struct LimitsInForce {
    /// Has every limit.
    values: LimitValues,
    /// The limits that the voters decide, since no live setting overrides them, with their origins.
    agreed: BTreeMap<DeletionLimit, &'static str>,
    /// Whether no value is only this node's own.
    is_complete: bool,
    /// `None` on a follower, and until a new leader has heard a majority.
    pub(super) decision: Option<Decision>,
}

impl LimitsInForce {
    /// Whether this node may delete by these limits. The record alone does not allow that, since
    /// the voters may have been restarted with longer ones.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_complete && self.decision.is_some()
    }

    pub(crate) fn get(&self, limit: DeletionLimit) -> u64 {
        self.values[&limit]
    }

    pub(crate) fn duration(&self, limit: DeletionLimit) -> Duration {
        Duration::from_millis(self.get(limit))
    }

    /// `None` if a live setting overrides the limit.
    pub(crate) fn agreed(&self, limit: DeletionLimit) -> Option<u64> {
        self.agreed.contains_key(&limit).then(|| self.get(limit))
    }

    pub(crate) fn retention(&self) -> RetentionSettings {
        let time = |limit| Some(self.duration(limit)).filter(|time| !time.is_zero());
        RetentionSettings {
            time: time(DeletionLimit::RetentionTime),
            dead_letter_time: time(DeletionLimit::DeadLetterTime),
            bytes: self.get(DeletionLimit::RetentionBytes),
            expires_unread: self.get(DeletionLimit::ExpireUnread) > 0,
        }
    }

    pub(crate) fn transactions(&self) -> TransactionSettings {
        TransactionSettings {
            timeout: self.duration(DeletionLimit::CheckTimeout),
            check_interval: self.duration(DeletionLimit::CheckInterval),
            check_max: u32::try_from(self.get(DeletionLimit::CheckMax)).unwrap_or(u32::MAX),
            max_age: self.duration(DeletionLimit::MaxAge),
        }
    }

    /// Describes each of the values `own` that would delete sooner. `None` if that is unknown.
    pub(super) fn shorter_among(&self, own: &LimitValues) -> Option<Vec<String>> {
        let describe = |limit: &DeletionLimit| {
            let in_force = self.get(*limit);
            limit.is_shorter(own[limit], in_force).then(|| {
                let own = limit.format(own[limit]);
                format!("{} is {own} (in force: {})", limit.key(), limit.format(in_force))
            })
        };
        self.is_complete.then(|| self.agreed.keys().filter_map(describe).collect())
    }

    /// Shows the value in force in place of this node's `own`.
    pub(super) fn overrule(&self, entry: &mut Entry, own: &LimitValues) {
        if let Some(limit) = DeletionLimit::with_key(entry.key)
            && limit.is_whole_value()
            && let Some(origin) = self.agreed.get(&limit)
            && self.get(limit) != own[&limit]
        {
            entry.value = limit.format(self.get(limit));
            entry.origin = (*origin).to_owned();
        }
    }
}

/// Whether the state has the agreed limits, which are the last command of a new broker group's start.
pub fn has_recorded_limits(view: &View) -> bool {
    view.read(|state| state.catalog.agreed_limits.is_some())
}

impl Replica {
    pub(crate) fn limits(&self) -> Arc<LimitsInForce> {
        Arc::clone(&self.limits.borrow())
    }

    /// Waits until this node leads, and a majority has reported its limits.
    pub(crate) async fn confirmed_limits(&self) -> Arc<LimitsInForce> {
        let mut changes = self.limits.subscribe();
        let confirmed = changes.wait_for(|limits| limits.is_confirmed()).await;
        Arc::clone(&confirmed.expect("the sender lives in `self`"))
    }

    /// `backup.keep`, which is endless until it is confirmed.
    pub fn backup_keep(&self) -> Duration {
        let limits = self.limits();
        if limits.is_confirmed() {
            limits.duration(DeletionLimit::BackupKeep)
        } else {
            Duration::MAX
        }
    }

    pub(crate) fn recorded_limits(&self) -> Option<AgreedLimits> {
        self.view.read(|state| state.catalog.agreed_limits.clone())
    }

    /// The default retention that these live settings lead to, once no grace period delays it.
    pub(crate) fn retention_with(&self, live: &BTreeMap<String, String>) -> RetentionSettings {
        let decision = self.limits().decision.clone();
        let mut limits = self.limits_with(live, decision.clone());

        let mut voted = decision.unwrap_or_default().voted;
        voted.retain(|limit, _| limits.agreed.contains_key(limit));
        limits.values.extend(voted);
        limits.retention()
    }

    pub(super) fn limits_with(
        &self,
        live: &BTreeMap<String, String>,
        decision: Option<Decision>,
    ) -> LimitsInForce {
        let own = self.effective_config().overridden(live);
        let decided = decision.as_ref().map(|decision| decision.agreed.clone());
        let group = decided.or_else(|| self.recorded_limits()).unwrap_or_default();

        let mut values = own.config.deletion_limits();
        let mut agreed = BTreeMap::new();
        let mut is_complete = true;
        for (limit, value) in &mut values {
            let key = limit.key();
            if live.contains_key(key) && own.refused.iter().all(|refused| refused.0 != key) {
                continue;
            }
            let Some(known) = group.limits.get(key) else {
                is_complete &= limit.if_unknown().is_some();
                *value = limit.if_unknown().unwrap_or(*value);
                continue;
            };
            *value = known.value;
            agreed.insert(*limit, if known.inherited_at.is_some() { INHERITED } else { AGREED });
        }
        LimitsInForce { values, agreed, is_complete, decision }
    }
}
