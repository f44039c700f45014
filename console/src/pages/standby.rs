//! The health check for standby lag, from the leaders' runtime tables.

use super::{
    checks::{Check, Level, UNKNOWN},
    cluster::{Group, Standbys},
};
use crate::view::format;

/// The threshold of the `StandbyBehind` alert.
const BEHIND_MS: u64 = 60_000;

/// `None` unless a broker group has standbys.
pub(super) fn check(groups: &[Group]) -> Option<Check> {
    let all: Vec<_> = groups.iter().map(Group::standbys).collect();
    all.iter().flatten().next()?;
    let lags: Option<Vec<u64>> = all.iter().flatten().map(|standby| standby.lag_ms).collect();
    let worst = lags.and_then(|lags| lags.into_iter().max());
    let mut check = Check::new("Standby lag", worst.map(format::seconds), UNKNOWN);
    for (group, standbys) in groups.iter().zip(all) {
        let name = group.name();
        match standbys {
            None if group.leader().is_some() => check.report(
                Level::Warning,
                "**Broker group {0} has no standby**, unlike others.",
                &[&name],
            ),
            Some(it) if 2 * it.connected <= it.all => check.report(
                Level::Critical,
                "**Too few standbys of {0} are connected for a failover.** Run `mqadmin standbyStatus`.",
                &[&name],
            ),
            Some(Standbys { lag_ms: Some(lag_ms), .. }) if lag_ms > BEHIND_MS => check.report(
                Level::Warning,
                "**The standby of {0} is {1} behind.** Check the link between the regions.",
                &[&name, &format::span(lag_ms)],
            ),
            Some(_) | None => {}
        }
    }
    Some(check)
}
