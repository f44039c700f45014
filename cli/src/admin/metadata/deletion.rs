//! Reports the deletion of a topic or a consumer group, and counts the messages that `apply` would lose.

use proto::admin::{MessageCount, PreviewDeletionRequest, message_count::Kind};
use proto::operation::add_count;
use raftmq_admin::Summary;
use serde_json::{Value, json};

use crate::{
    admin::{operation, session::Session},
    failure::Failure,
    output::Report,
};

/// Previews in flight. A leader works on one at a time.
pub(crate) const CONCURRENCY: usize = 4;

#[derive(Clone, Copy)]
pub(crate) enum Deletion<'a> {
    Topic(&'a str),
    Group(&'a str),
}

impl Deletion<'_> {
    pub(crate) fn request(self) -> PreviewDeletionRequest {
        let mut request = PreviewDeletionRequest::default();
        match self {
            Self::Topic(topic) => request.topic = topic.into(),
            Self::Group(group) => request.group = group.into(),
        }
        request
    }
}

/// `noun` is the kind of `name` in the text, and `key` in the JSON.
pub(crate) fn report(summary: &Summary, noun: &str, key: &str, name: &str) -> Report {
    let report = match (summary.is_plan(), summary.is_absent()) {
        (true, true) => Report::new(json!({ "dry_run": true, "action": "none", key: name }))
            .line(format!("dry run: {noun} {name} does not exist")),
        (true, false) => {
            let mut lost = summary.effects();
            lost.retain(|item| item.kind() != Kind::Stored);
            let json = json!({
                "dry_run": true, "action": "delete", key: name,
                "messages": summary.count(Kind::Stored, ""),
                "lost": counts_json(&lost), "staying": counts_json(&summary.staying()),
            });
            Report::new(json).line(format!("dry run: would delete {noun} {name}"))
        }
        (false, true) => Report::new(json!({ "done": "absent", key: name }))
            .line(format!("{noun} {name} does not exist"))
            .note(operation::staying_note(summary)),
        (false, false) if summary.error().is_some() => Report::new(json!({ "done": "partly", key: name }))
            .line(format!("{noun} {name} stays on the broker groups that are not done, until you repeat the command"))
            .note(operation::staying_note(summary)),
        (false, false) => Report::new(json!({ "done": "deleted", key: name }))
            .line(format!("{noun} {name} deleted"))
            .note(operation::staying_note(summary)),
    };
    operation::report(summary, report)
}

fn counts_json(counts: &[MessageCount]) -> Value {
    let as_json = |item: &MessageCount| {
        let kind = item.kind().as_str_name().to_lowercase();
        json!({ "kind": kind, "topic": item.topic, "group": item.group, "count": item.count })
    };
    counts.iter().map(as_json).collect()
}

/// The sums over all broker groups. Fails unless each of them responds.
pub(crate) async fn count(
    session: &Session,
    request: PreviewDeletionRequest,
) -> Result<Vec<MessageCount>, Failure> {
    let mut sums = Vec::new();
    for item in session.call(request).await?.counts {
        add_count(&mut sums, item);
    }
    Ok(sums)
}
