//! The delayed and half messages that a search by id or key finds.

use std::time::{Duration, Instant};

use proto::admin::query_messages_request::By;
use raftmq_admin::{PendingMatch, find_pending, wording};
use serde_json::json;

use crate::{
    admin::{session::Session, ui::time::format_time_with_zone},
    output::Report,
};

/// A search through all topics takes no further one after this long.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// The delayed and half messages that match, for a search that has found no stored one.
#[derive(Default)]
pub(super) struct Waiting(Vec<PendingMatch>);

impl Waiting {
    pub(super) async fn find(session: &Session, topics: &[String], by: Option<By>) -> Self {
        let mut all = Vec::new();
        let Some(by) = by else { return Self(all) };

        let began = Instant::now();
        for topic in topics {
            if !all.is_empty() || began.elapsed() > SEARCH_TIME {
                break;
            }
            all.extend(Box::pin(find_pending(session, topic, &by)).await.matches);
        }
        Self(all)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds nothing if it is empty.
    pub(super) fn add_to(&self, report: Report) -> Report {
        if self.is_empty() {
            return report;
        }

        let as_json = |found: &PendingMatch| match found {
            PendingMatch::Delayed { message_id, broker_name, due_ms } => {
                json!({ "id": message_id, "state": "DELAYED", "broker": broker_name, "due_ms": due_ms })
            }
            PendingMatch::Half { message_id, transaction_id } => {
                json!({ "id": message_id, "state": "HALF", "transaction_id": transaction_id })
            }
        };
        let report = report.field("pending", self.0.iter().map(as_json).collect());

        let lines = self.0.iter().map(|found| wording::pending(found, format_time_with_zone));
        lines.fold(report, |report, line| report.line(line.to_string()))
    }
}
