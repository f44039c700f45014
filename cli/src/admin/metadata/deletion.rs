//! Counts the messages that a deletion concerns, and says which of them stay.

use std::time::Duration;

use proto::admin::{MessageCount, PreviewDeletionRequest, message_count::Kind};

use crate::{admin::session::Session, failure::Failure};

/// Previews in flight. A leader works on one at a time.
pub(crate) const CONCURRENCY: usize = 4;
/// A deletion waits no longer for the count of what stays.
const REMAINS_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
pub(crate) enum Deletion<'a> {
    Topic(&'a str),
    Group(&'a str),
    /// Messages in the queues of this topic.
    Purge(&'a str),
}

impl Deletion<'_> {
    pub(crate) fn request(self) -> PreviewDeletionRequest {
        let mut request = PreviewDeletionRequest::default();
        match self {
            Self::Topic(topic) | Self::Purge(topic) => request.topic = topic.into(),
            Self::Group(group) => request.group = group.into(),
        }
        request
    }

    /// A sentence about the messages that outlast the deletion; `None` if there are none. A failure
    /// to count them does not stop the deletion.
    pub(crate) async fn remains(self, session: &Session) -> Option<String> {
        let mut request = self.request();
        request.skip_queues = true;

        let Ok(Ok(mut counts)) =
            tokio::time::timeout(REMAINS_TIMEOUT, count(session, request)).await
        else {
            let kinds = match self {
                Self::Topic(_) | Self::Group(_) => "retries and dead letters",
                Self::Purge(_) => "delayed, half and resent messages, retries and dead letters",
            };
            return Some(format!("these stay: any {kinds} (they could not be counted)"));
        };

        counts.retain(|item| self.spares(item.kind()));
        let has_dead_letters = counts.iter().any(|item| item.kind() == Kind::DeadLetters);
        let until = match self {
            Self::Group(group) if has_dead_letters => format!(
                "; the dead letters stay until you run mqadmin discardDeadLetters -g {group}"
            ),
            _ => String::new(),
        };
        (!counts.is_empty()).then(|| format!("these stay: {}{until}", describe(&counts)))
    }

    /// Whether messages of this kind outlast the deletion.
    pub(crate) fn spares(self, kind: Kind) -> bool {
        match kind {
            Kind::Retries | Kind::DeadLetters | Kind::Objects => true,
            Kind::Delayed | Kind::Half | Kind::Copies => matches!(self, Self::Purge(_)),
            _ => false,
        }
    }
}

/// The sums over all broker groups. Fails unless each of them responds.
pub(crate) async fn count(
    session: &Session,
    request: PreviewDeletionRequest,
) -> Result<Vec<MessageCount>, Failure> {
    let call = session.call(request, |mut c, r| async move { c.preview_deletion(r).await });
    let response = Box::pin(call).await?;
    Failure::of(response.error)?;

    let key = |item: &MessageCount| (item.kind, item.topic.clone(), item.group.clone());
    let mut counts = response.counts;
    counts.sort_by_cached_key(key);
    counts.dedup_by(|next, sum| {
        let is_same = key(next) == key(sum);
        if is_same {
            sum.count += next.count;
        }
        is_same
    });
    Ok(counts)
}

pub(crate) fn describe(counts: &[MessageCount]) -> String {
    counts.iter().map(describe_one).collect::<Vec<_>>().join(", ")
}

fn describe_one(item: &MessageCount) -> String {
    let MessageCount { topic, group, count, .. } = item;
    match item.kind() {
        Kind::Unread if group.is_empty() => {
            format!("{count} messages that no consumer group reads")
        }
        Kind::Unread => format!("{count} messages of {topic} that {group} has not consumed"),
        Kind::Broadcast => {
            format!("{count} messages that the broadcasting {group} may not have read")
        }
        Kind::Delayed => format!("{count} delayed messages of {topic}"),
        Kind::Half => format!("{count} half messages of {topic}"),
        Kind::Retries => format!("{count} retries of {group} (from any of its topics)"),
        Kind::DeadLetters => format!("{count} dead letters of {group}"),
        Kind::Copies => format!("{count} resent messages"),
        Kind::Objects => {
            format!("{count} tiered objects (each stays for backup.keep after its last message)")
        }
        Kind::Unspecified => format!("{count} other messages"),
    }
}
