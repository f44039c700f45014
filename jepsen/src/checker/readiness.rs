//! Checks `/ready` against the clients' results, including during faults.

use proto::v2::Code;

use crate::checker::{CheckContext, Finding, Kind, MS};
use crate::history::{Call, Observation, Op, Outcome};

/// Reports a node that stayed ready through a window in which sends to it failed from the first
/// quarter to the last, and no send succeeded anywhere.
pub(super) fn check(ctx: &CheckContext<'_>, finding: &mut Finding) {
    let ops = &ctx.record.ops;
    for seen in &ctx.record.observations {
        let Observation::StayedReady { node, ms } = &seen.what else { continue };
        let from = seen.time.saturating_sub(ms * MS);
        let quarter = ms * MS / 4;
        let window = ops[ops.partition_point(|op| op.began < from)..].iter();
        let sends = window
            .take_while(|op| op.began <= seen.time)
            .filter(|op| matches!(op.call, Call::Send { .. } | Call::Prepare { .. }));
        if sends.clone().any(was_served) {
            continue;
        }
        let mut here = sends.filter(|op| op.node.as_ref() == Some(node));
        if let (Some(first), Some(last)) = (here.next(), here.last())
            && first.began <= from + quarter
            && last.began + quarter >= seen.time
        {
            finding.add(Kind::FalselyReady, [first, last], || {
                format!("{node} reported ready for {ms} ms in which every send failed")
            });
        }
    }
}

/// A group with a full disk refuses sends, and rightly stays ready for its consumers.
fn was_served(op: &Op) -> bool {
    op.is_ok()
        || matches!(&op.outcome, Outcome::Failed(failure)
            if failure.code == i32::from(Code::TooManyRequests))
}
