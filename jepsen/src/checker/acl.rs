//! Checks access control: an acknowledged revocation holds until the permission is granted again.

use std::collections::BTreeMap;

use proto::v2::Code;

use crate::checker::{CheckContext, Finding, Kind, MS};
use crate::history::{Call, Op, Outcome};

/// How long a revocation may take to reach every node.
const REVOCATION: u64 = 5_000 * MS;

pub(crate) fn check(ctx: &CheckContext<'_>) -> Finding {
    let mut changes: BTreeMap<&str, (Vec<&Op>, Vec<&Op>)> = BTreeMap::new();
    for op in &ctx.record.ops {
        match &op.call {
            Call::Grant { user } if !op.is_failed() => changes.entry(user).or_default().0.push(op),
            Call::Revoke { user, .. } if op.is_ok() => changes.entry(user).or_default().1.push(op),
            _ => {}
        }
    }
    let mut finding = Finding::default();
    let mut served = 0;
    let mut refused = 0;
    for probe in &ctx.record.ops {
        let Call::Probe { user, .. } = &probe.call else { continue };
        let Some((grants, revocations)) = changes.get(user.as_str()) else { continue };
        let in_force = |revocation: &&&Op| {
            let lifts = |grant: &&Op| {
                revocation.began <= grant.effective_until() && grant.began <= probe.ended
            };
            revocation.ended + REVOCATION <= probe.began && !grants.iter().any(lifts)
        };
        match (revocations.iter().rfind(in_force), &probe.outcome) {
            (Some(revocation), Outcome::Ok(_)) => {
                finding.add(Kind::RevocationUndone, [*revocation, probe], || {
                    let ms = (probe.began - revocation.ended) / MS;
                    let node = probe.node.as_deref().unwrap_or("a node");
                    format!("{node} served {user} {ms} ms after its revocation was acknowledged")
                });
            }
            (Some(_), Outcome::Failed(failure))
                if failure.code == i32::from(Code::Unauthorized) =>
            {
                refused += 1;
            }
            (None, Outcome::Ok(_)) => served += 1,
            _ => {}
        }
    }
    for (what, count) in
        [("requests served", served), ("requests refused after a revocation", refused)]
    {
        finding.count(what, count);
        if count == 0 {
            finding.doubt(format!("there are no {what}"));
        }
    }
    finding
}
