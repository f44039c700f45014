//! Calls that libraries lack, or reject without contacting the server. The scenarios assert each
//! entry, so a change in a library is noticed. docs/compatibility.md has the same list.

use tests::library::Part;
use tests::official::Language::{self, Go, Java, Node, Python, Rust};

/// A call or a guarantee that a library may lack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Feature {
    Push,
    /// RecallMessage and recall handles.
    Recall,
    Priority,
    /// ChangeInvisibleDuration by a simple consumer.
    ChangeInvisible,
    /// Reports a refused ack to the application.
    ReportsRefusedAcks,
    /// Invisible durations and delivery times finer than a second.
    Milliseconds,
    /// Reports the server's code for a missing topic to the application.
    ReportsMissingTopics,
    /// Starting a client with a missing topic fails.
    FailsWithoutTopic,
    /// Starting a client with one missing topic among others fails instead of hanging.
    FailsWithSomeTopics,
    /// A producer without topics starts instead of hanging.
    StartsWithoutTopics,
    /// Local retries of ordered messages increment the attempt that the application sees.
    CountsOwnRetries,
    /// A poll with no wait time still has a deadline that the server can meet.
    PollsWithoutWaiting,
    /// A consumer with a filter that the server refuses fails instead of hanging.
    FailsOnInvalidFilter,
    /// A consumer with a group that the server refuses fails instead of hanging.
    FailsOnInvalidGroup,
}

pub(super) fn has(language: Language, ability: Feature) -> bool {
    let lacking: &[Language] = match ability {
        Feature::Push | Feature::Recall | Feature::Priority | Feature::ChangeInvisible => &[Rust],
        Feature::ReportsRefusedAcks | Feature::StartsWithoutTopics => &[Go],
        // Python takes whole seconds everywhere, Rust for delivery times.
        Feature::Milliseconds => &[Python],
        Feature::ReportsMissingTopics => &[Python],
        Feature::FailsWithoutTopic => &[Python],
        Feature::FailsWithSomeTopics => &[Node],
        Feature::CountsOwnRetries => &[Python],
        Feature::PollsWithoutWaiting => &[Rust],
        Feature::FailsOnInvalidFilter | Feature::FailsOnInvalidGroup => &[Node],
    };
    !lacking.contains(&language)
}

/// Validations that a library may do before it contacts the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    EmptyBody,
    BodySize,
    BlankTag,
    BarInTag,
    BlankKey,
    BlankMessageGroup,
    MessageType,
    ZeroBatchSize,
    /// A producer's maximum number of attempts is below one.
    Attempts,
    /// Credentials lack one key or both.
    Keys,
    TopicName,
    GroupName,
    Never,
}

pub(super) fn checks(language: Language, check: Check) -> bool {
    let checking: &[Language] = match check {
        // Rust panics, because it does not know the server's code.
        Check::EmptyBody => &[Python, Java, Rust],
        Check::BodySize => &[Python, Node, Java, Go],
        Check::BlankTag | Check::BarInTag | Check::BlankKey => &[Python, Java],
        Check::BlankMessageGroup => &[Python, Java],
        Check::MessageType => &[Python, Node, Java, Go],
        Check::ZeroBatchSize => &[Python, Node, Java, Go],
        Check::Attempts | Check::Keys => &[Java],
        Check::TopicName => &[Python, Java],
        Check::GroupName => &[Python, Java],
        Check::Never => &[],
    };
    checking.contains(&language)
}

/// The result of starting a client without a required part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// The library reports the missing part.
    Refused,
    /// The library's API cannot omit it.
    Impossible,
    Succeeds,
    Hangs,
}

pub(super) fn started_without(language: Language, client: &str, part: Part) -> Start {
    match (language, client, part) {
        // The library's types require it.
        (Rust, _, Part::Configuration) => Start::Impossible,
        // They accept subscriptions later, or with each receive.
        (Python | Rust, "simple consumer", Part::Subscription) => Start::Succeeds,
        // It waits for settings, but requests them only with a topic's route.
        (Go, "simple consumer", Part::Subscription) => Start::Hangs,
        // Its deliveries fail.
        (Node, "push consumer", Part::Listener) => Start::Succeeds,
        // As with a group that the server refuses, it waits forever for settings.
        (Node, _, Part::Group) => Start::Hangs,
        _ => Start::Refused,
    }
}
