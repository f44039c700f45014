//! The delayed and half messages that a search by id or key finds.

use std::time::{Duration, Instant};

use proto::admin::query_messages_request::By;
use raftmq_admin::{PendingMatch, find_pending, wording};
use serde::Serialize;

use crate::{
    admin::{session::Session, ui::time::format_time_with_zone},
    output::Report,
};

/// A search through all topics takes no further one after this long.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// The delayed and half messages that match, for a search that has found no stored one.
#[derive(Default, Serialize)]
pub(super) struct Waiting {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pending: Vec<Match>,
}

#[derive(Serialize)]
struct Match(#[serde(with = "MatchFields")] PendingMatch);

#[derive(Serialize)]
#[serde(remote = "PendingMatch", tag = "state", rename_all = "UPPERCASE")]
enum MatchFields {
    Delayed {
        #[serde(rename = "id")]
        message_id: String,
        #[serde(rename = "broker")]
        broker_name: String,
        due_ms: u64,
    },
    Half {
        #[serde(rename = "id")]
        message_id: String,
        transaction_id: String,
    },
}

impl Waiting {
    pub(super) async fn find(session: &Session, topics: &[String], by: Option<By>) -> Self {
        let Some(by) = by else { return Self::default() };

        let began = Instant::now();
        let mut pending = Vec::new();
        for topic in topics {
            if !pending.is_empty() || began.elapsed() > SEARCH_TIME {
                break;
            }
            let found = Box::pin(find_pending(session, topic, &by)).await;
            pending.extend(found.matches.into_iter().map(Match));
        }
        Self { pending }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(super) fn add_to(&self, report: Report) -> Report {
        let line =
            |Match(found): &Match| wording::pending(found, format_time_with_zone).to_string();
        self.pending.iter().map(line).fold(report, Report::line)
    }
}
