//! Admin calls: their requests, the counts of their outcomes, and their errors.

use crate::admin::{
    AlterSpecRequest, ApplyOperationRequest, BrokerFailure, BrowseMessagesRequest, Error,
    GroupSpec, MessageCount, Operation, Outcome, ScanMessagesRequest, TopicSpec,
    error::{Cause, Fate},
    message_count,
    operation::Kind,
};

impl From<Kind> for Operation {
    fn from(kind: Kind) -> Self {
        Self { kind: Some(kind) }
    }
}

impl From<Kind> for ApplyOperationRequest {
    fn from(kind: Kind) -> Self {
        Self { operation: Some(kind.into()), ..Self::default() }
    }
}

impl From<TopicSpec> for AlterSpecRequest {
    fn from(change: TopicSpec) -> Self {
        Self { topic: Some(change), ..Self::default() }
    }
}

impl From<GroupSpec> for AlterSpecRequest {
    fn from(change: GroupSpec) -> Self {
        Self { group: Some(change), ..Self::default() }
    }
}

/// The scan returns the latest messages first.
impl From<BrowseMessagesRequest> for ScanMessagesRequest {
    fn from(query: BrowseMessagesRequest) -> Self {
        Self { query: Some(query), ..Self::default() }
    }
}

impl ApplyOperationRequest {
    /// Whether an attempt that may have been applied can be repeated. That of another operation would
    /// deliver messages once more, or would not count those of the first.
    pub fn is_idempotent(&self) -> bool {
        matches!(
            self.operation.as_ref().and_then(|operation| operation.kind.as_ref()),
            Some(
                Kind::DeleteTopic(_)
                    | Kind::DeleteGroup(_)
                    | Kind::ReleaseHandover(_)
                    | Kind::ReleaseRollout(_)
            )
        )
    }
}

impl Outcome {
    /// Adds messages to its effects.
    pub fn add_effect(&mut self, kind: message_count::Kind, topic: &str, group: &str, count: u64) {
        let item =
            MessageCount { kind: kind.into(), topic: topic.into(), group: group.into(), count };
        add_count(&mut self.effects, item);
    }
}

/// Adds `item` to the count of the same messages, so that each is listed once.
pub fn add_count(counts: &mut Vec<MessageCount>, item: MessageCount) {
    let key = (item.kind, &item.topic, &item.group);
    match counts.binary_search_by(|known| (known.kind, &known.topic, &known.group).cmp(&key)) {
        Ok(at) => counts[at].count += item.count,
        Err(at) if item.count > 0 => counts.insert(at, item),
        Err(_) => {}
    }
}

impl Error {
    /// An error that concerns no particular broker group.
    pub fn new(fate: Fate, cause: Cause, message: impl Into<String>) -> Self {
        Self { fate: fate.into(), message: message.into(), cause: cause.into(), ..Self::default() }
    }

    /// The failures of several broker groups as one error, with the worst fate. `done_on` are those
    /// that have applied the change.
    pub fn of_brokers<'a>(
        failed: impl IntoIterator<Item = (&'a str, &'a Self)>,
        done_on: Vec<String>,
    ) -> Option<Self> {
        let failure = |(name, error): (&str, &Self)| BrokerFailure {
            broker_name: name.to_owned(),
            fate: error.fate,
            message: error.message.clone(),
            cause: error.cause,
        };
        let failures: Vec<_> = failed.into_iter().map(failure).collect();

        // One unknown outcome makes the call's unknown, and a retryable failure outranks a rejection.
        let order = [Fate::Unknown, Fate::NotDone, Fate::Rejected, Fate::Unspecified];
        let fate = order.into_iter().find(|fate| failures.iter().any(|one| one.fate() == *fate))?;

        // The cause explains that outcome, so it comes from a failure that has it.
        let mut causes = failures.iter().filter(|one| one.fate() == fate).map(BrokerFailure::cause);
        let cause = causes.find(|cause| *cause != Cause::Unspecified).unwrap_or_default();

        let mut texts = Vec::new();
        if !done_on.is_empty() {
            texts.push(format!("done on {}", done_on.join(", ")));
        }
        for one in &failures {
            let verdict = match one.fate() {
                _ if done_on.is_empty() => "",
                Fate::Rejected => "refused by ",
                Fate::NotDone => "not done on ",
                Fate::Unknown | Fate::Unspecified => "unknown on ",
            };
            texts.push(format!("{verdict}{}: {}", one.broker_name, one.message));
        }

        Some(Self { done_on, failures, ..Self::new(fate, cause, texts.join("; ")) })
    }

    /// The same error of a check, after which the change is not attempted.
    #[must_use]
    pub fn before_any_change(self) -> Self {
        Self {
            message: format!("nothing was changed anywhere: {}", self.message),
            ..self.of_read()
        }
    }

    /// The same error of a call that changes nothing, whose outcome cannot be unknown.
    #[must_use]
    pub fn of_read(mut self) -> Self {
        let fates = self.failures.iter_mut().map(|failure| &mut failure.fate);
        for fate in fates.chain([&mut self.fate]).filter(|fate| **fate != Fate::Rejected as i32) {
            *fate = Fate::NotDone.into();
        }
        self
    }
}
