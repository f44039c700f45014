//! The topics and consumer groups that a failed deletion has left on some broker groups.

use proto::admin::{Lagging, LimitedKind, ListSpecsRequest};
use serde::Serialize;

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

#[derive(Clone, Serialize)]
pub(crate) struct Leftover {
    #[serde(skip)]
    pub(crate) kind: LimitedKind,
    #[serde(rename = "kind")]
    noun: &'static str,
    pub(crate) name: String,
    kept_on: Vec<String>,
    /// The command that finishes the deletion.
    command: String,
}

impl Leftover {
    pub(crate) fn of(item: &Lagging) -> Option<Self> {
        let kind = item.kind();
        let name = item.name.clone();
        let (noun, command) = match kind {
            LimitedKind::Topic => ("topic", format!("mqadmin deleteTopic -t {name}")),
            _ => ("consumer group", format!("mqadmin deleteSubGroup -g {name}")),
        };

        let kept_on = item.kept_on.clone();
        (!kept_on.is_empty()).then_some(Self { kind, noun, name, kept_on, command })
    }

    pub(crate) fn line(&self) -> String {
        let Self { noun, name, command, .. } = self;
        let brokers = self.kept_on.join(", ");
        format!(
            "a failed deletion has left the {noun} {name} on {brokers}; to finish it, run: {command}"
        )
    }
}
