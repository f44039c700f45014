//! The findings of the leaders on a consumer group.

use minijinja::{Value, context};
use proto::admin::{GroupStats, obstacle::Kind};
use raftmq_admin::wording::{self, Finding};

use crate::locale::Text;

/// The first finding of each kind and topic, with the number of the others.
pub(super) fn summarize(parts: &[GroupStats]) -> Value {
    wording::findings(parts).chunk_by(Finding::is_like).map(row).collect()
}

fn row(alike: &[Finding]) -> Value {
    let Finding { broker_name, obstacle, reason, remedy } = alike[0].clone();
    context! {
        is_severe => obstacle.kind() == Kind::Disabled,
        broker => broker_name,
        topic => obstacle.topic,
        queue => obstacle.queue_id,
        offset => obstacle.offset,
        reason => Text(reason).to_string(),
        remedy => Text(remedy).to_string(),
        more => alike.len() - 1,
    }
}
