//! The retries of classic consumers, which a reset of their topic does not end.

use std::collections::VecDeque;

use proto::admin::{ResetOffsetsRequest, RetryPage, SkipRetriesRequest};
use serde_json::json;

use crate::{
    admin::{session::Session, ui::progress},
    failure::Failure,
    output::Report,
};

/// A search gives up after this many further pages, each of which takes about 2 s.
const MAX_PAGES: usize = 10_000;
/// A count that nobody has asked for reads this many further pages, so it delays no reset for long.
const MAX_UNASKED_PAGES: usize = 2;

/// The retries that a search has found.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) count: u64,
    /// The search has ended early, so there may be more.
    is_partial: bool,
}

/// The retries of one consumer group in the topic and the broker groups of a reset.
pub(super) struct Retries<'a> {
    pub(super) session: &'a Session,
    pub(super) reset: &'a ResetOffsetsRequest,
}

impl Retries<'_> {
    /// Counts them for a few seconds at most.
    pub(super) async fn estimate(&self) -> Result<Found, Failure> {
        self.search(true, MAX_UNASKED_PAGES).await
    }

    /// Counts all that a skip would reach.
    pub(super) async fn preview_skip(&self) -> Result<Found, Failure> {
        self.search(true, MAX_PAGES).await
    }

    pub(super) async fn skip(&self) -> Result<Found, Failure> {
        self.search(false, MAX_PAGES).await
    }

    async fn search(&self, dry_run: bool, further_pages: usize) -> Result<Found, Failure> {
        let request = SkipRetriesRequest {
            group: self.reset.group.clone(),
            topic: self.reset.topic.clone(),
            broker_name: self.reset.broker_name.clone(),
            dry_run,
            ..Default::default()
        };

        let counter =
            progress::counter(if dry_run { "retries counted" } else { "retries skipped" });
        let mut found = Found::default();
        let mut requests = VecDeque::from([request]);
        for _ in 0..=further_pages {
            let Some(request) = requests.pop_front() else { break };
            for page in self.call(request.clone()).await? {
                found.count += page.waiting + page.due;
                if page.next.is_some() {
                    let mut next = request.clone();
                    next.broker_name = page.broker_name;
                    next.from = page.next;
                    requests.push_back(next);
                }
            }
            counter.set_position(found.count);
        }
        counter.finish_and_clear();

        found.is_partial = !requests.is_empty();
        Ok(found)
    }

    async fn call(&self, request: SkipRetriesRequest) -> Result<Vec<RetryPage>, Failure> {
        let call = self.session.call(request, |mut c, r| async move { c.skip_retries(r).await });
        let response = call.await?;
        Failure::of(response.error)?;
        Ok(response.pages)
    }
}

/// What a reset has done about the retries, or would do.
pub(super) struct RetryOutcome {
    /// `None` without `--skipRetries`.
    pub(super) skipped: Option<u64>,
    /// The retries that go on.
    pub(super) left: Result<Found, Failure>,
}

impl RetryOutcome {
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

    pub(super) fn add_to(&self, mut report: Report, dry_run: bool) -> Report {
        let left = self.left.as_ref().ok();
        let json = json!({
            "skipped": self.skipped.unwrap_or(0),
            "pending": left.map(|left| left.count),
            "complete": left.is_some_and(|left| !left.is_partial),
        });

        if let Some(count) = self.skipped {
            let verb = if dry_run { "would be" } else { "were" };
            report = report.line(format!("{count} retries of classic consumers {verb} skipped"));
        }
        report.field("retries", json).note(self.note())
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

impl Found {
    fn in_words(&self) -> String {
        if self.is_partial { format!("at least {}", self.count) } else { self.count.to_string() }
    }
}
