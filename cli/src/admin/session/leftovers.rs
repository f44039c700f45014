//! The topics and consumer groups that a failed deletion has left on some broker groups.

use proto::admin::{Lagging, LimitedKind, ListSpecsRequest};
use serde_json::{Value, json};

use super::Session;
use crate::failure::Failure;

/// The names on which the broker groups disagree.
pub(crate) async fn lagging(session: &Session, with_groups: bool) -> Result<Vec<Lagging>, Failure> {
    let request = ListSpecsRequest {
        all_topics: true,
        all_groups: with_groups,
        with_lagging: true,
        ..Default::default()
    };

    Ok(session.call(request).await?.lagging)
}

#[derive(Clone)]
pub(crate) struct Leftover {
    pub(crate) kind: LimitedKind,
    pub(crate) name: String,
    kept_on: Vec<String>,
}

impl Leftover {
    pub(crate) fn of(item: &Lagging) -> Option<Self> {
        let kept_on = item.kept_on.clone();
        (!kept_on.is_empty()).then(|| Self { kind: item.kind(), name: item.name.clone(), kept_on })
    }

    fn kind_name(&self) -> &'static str {
        if self.kind == LimitedKind::Topic { "topic" } else { "consumer group" }
    }

    fn command(&self) -> String {
        match self.kind {
            LimitedKind::Topic => format!("mqadmin deleteTopic -t {}", self.name),
            _ => format!("mqadmin deleteSubGroup -g {}", self.name),
        }
    }

    pub(crate) fn line(&self) -> String {
        format!(
            "a failed deletion has left the {} {} on {}; to finish it, run: {}",
            self.kind_name(),
            self.name,
            self.kept_on.join(", "),
            self.command(),
        )
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "kind": self.kind_name(),
            "name": self.name,
            "kept_on": self.kept_on,
            "command": self.command(),
        })
    }
}
