//! Reports the deletion of a topic or a consumer group, and counts the messages that `apply` would lose.

use std::collections::BTreeMap;

use proto::admin::{MessageCount, PreviewDeletionRequest, message_count::Kind};
use proto::operation::add_count;
use raftmq_admin::Summary;
use serde::Serialize;

use crate::{
    admin::{brokers::outputs::Count, operation, session::Session},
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

#[derive(Serialize)]
struct Planned<'a> {
    #[serde(flatten)]
    subject: BTreeMap<&'a str, &'a str>,
    dry_run: bool,
    action: &'a str,
    #[serde(flatten)]
    effects: Option<Effects<'a>>,
}

#[derive(Serialize)]
struct Effects<'a> {
    messages: u64,
    lost: Vec<Count<'a>>,
    staying: Vec<Count<'a>>,
}

#[derive(Serialize)]
struct Done<'a> {
    #[serde(flatten)]
    subject: BTreeMap<&'a str, &'a str>,
    done: &'a str,
}

/// `noun` is the kind of `name` in the text, and `key` in the JSON.
pub(crate) fn report(summary: &Summary, noun: &str, key: &str, name: &str) -> Report {
    let subject = BTreeMap::from([(key, name)]);
    let report = if !summary.is_plan() {
        let (done, text) = if summary.is_absent() {
            ("absent", "does not exist")
        } else if summary.error().is_some() {
            ("partly", "stays on the broker groups that are not done, until you repeat the command")
        } else {
            ("deleted", "deleted")
        };
        let report = Report::new(Done { subject, done }).line(format!("{noun} {name} {text}"));
        report.note(operation::staying_note(summary))
    } else if summary.is_absent() {
        Report::new(Planned { subject, dry_run: true, action: "none", effects: None })
            .line(format!("dry run: {noun} {name} does not exist"))
    } else {
        let all = summary.effects();
        let staying = summary.staying();
        let effects = Some(Effects {
            messages: summary.count(Kind::Stored, ""),
            lost: all.iter().filter(|item| item.kind() != Kind::Stored).map(counted).collect(),
            staying: staying.iter().map(counted).collect(),
        });
        Report::new(Planned { subject, dry_run: true, action: "delete", effects })
            .line(format!("dry run: would delete {noun} {name}"))
    };
    operation::report(summary, report)
}

fn counted(item: &MessageCount) -> Count<'_> {
    let kind = item.kind().as_str_name().to_lowercase();
    Count { kind, topic: &item.topic, group: &item.group, count: item.count }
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
