//! The retries of classic consumers, which a reset of their topic does not end.

use proto::admin::{ResetOffsets, SkipRetries, message_count::Kind::Retries, operation::Kind};
use raftmq_admin::Summary;
use serde::Serialize;

use crate::{
    admin::{operation::UNASKED_TIME_LIMIT, session::Session},
    failure::Failure,
    output::Report,
};

/// The skip of the retries in the topic and the broker groups of a reset.
pub(super) fn retries_of(reset: &ResetOffsets) -> Kind {
    let ResetOffsets { group, topic, broker_name, .. } = reset.clone();
    Kind::SkipRetries(SkipRetries { group, topic, broker_name })
}

/// The retries that go on.
#[derive(Debug, Default)]
pub(super) struct Left {
    count: u64,
    /// The count has ended early, so there may be more.
    is_partial: bool,
}

pub(super) async fn count_left(session: &Session, reset: &ResetOffsets) -> Result<Left, Failure> {
    let plan = Box::pin(Summary::dry_run(session, retries_of(reset), UNASKED_TIME_LIMIT)).await?;
    Failure::of(plan.error())?;
    Ok(Left { count: plan.count(Retries, &reset.group), is_partial: plan.is_incomplete() })
}

/// What a reset has done about the retries, or would do.
pub(super) struct RetryCounts {
    /// `None` without `--skipRetries`.
    pub(super) skipped: Option<u64>,
    pub(super) left: Result<Left, Failure>,
    pub(super) is_plan: bool,
}

#[derive(Serialize)]
pub(super) struct RetryTotals {
    skipped: u64,
    pending: Option<u64>,
    complete: bool,
}

impl RetryCounts {
    /// The end of the question before a reset.
    pub(super) fn in_question(&self) -> String {
        match (self.skipped, &self.left) {
            (Some(count), _) => format!(", and skip {count} retries"),
            (None, Ok(left)) if left.count > 0 => {
                format!(" ({} retries go on, unless you add --skipRetries)", left.in_words())
            }
            (None, _) => String::new(),
        }
    }

    pub(super) fn totals(&self) -> RetryTotals {
        let left = self.left.as_ref().ok();
        RetryTotals {
            skipped: self.skipped.unwrap_or(0),
            pending: left.map(|left| left.count),
            complete: left.is_some_and(|left| !left.is_partial),
        }
    }

    pub(super) fn add_to(&self, mut report: Report) -> Report {
        if let Some(count) = self.skipped {
            let verb = if self.is_plan { "would be" } else { "were" };
            report = report.line(format!("{count} retries of classic consumers {verb} skipped"));
        }
        report.note(self.note())
    }

    fn note(&self) -> Option<String> {
        let left = match &self.left {
            Ok(left) if left.count == 0 && !left.is_partial => return None,
            Ok(left) => left.in_words(),
            Err(failure) => {
                return Some(format!(
                    "retries of classic consumers go on, if there are any. They could not be counted: {}",
                    failure.reason()
                ));
            }
        };

        Some(if self.skipped.is_some() {
            format!(
                "running consumers have sent back {left} more retries; repeat the command to skip them"
            )
        } else {
            format!(
                "{left} retries of classic consumers in this topic go on; --skipRetries skips them too"
            )
        })
    }
}

impl Left {
    fn in_words(&self) -> String {
        if self.is_partial { format!("at least {}", self.count) } else { self.count.to_string() }
    }
}
