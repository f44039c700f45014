//! Decides whether a reader that is not admitted has read the other history of a fork.

use proto::hop_rpc::Reader;

use crate::machine::offsets::forks::ForkCause;

/// Ordered by severity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Believed,
    /// It depends on the client id, which the connection has not shown.
    Undecided,
    SentBack(Grounds),
}

/// The evidence that a reader has read the other history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Grounds {
    #[error("the client read a deleted topic of this name")]
    FormerClient,
    #[error("the topic was re-created, and the consumer has not got this offset from the new one")]
    Deletion,
    #[error("the consumer has not got this offset since a restore or a failover")]
    Restore,
}

/// What a fork's record says about a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Record {
    /// It lists the client.
    Client,
    /// It lists the consumer group, and the fork is recent.
    Group,
    /// It lists the consumer group, the fork is older, and the client is unknown.
    Members,
    /// The readers of the other history are unknown, so it may be one of them.
    Unknown,
    /// It has nothing against the reader.
    Clear,
}

/// `is_group_admitted` means that some member of the consumer group was admitted after the fork.
pub(super) fn judge(
    reader: &Reader,
    cause: ForkCause,
    record: Record,
    is_group_admitted: bool,
) -> Verdict {
    let sent_back = Verdict::SentBack(match cause {
        ForkCause::Deletion => Grounds::Deletion,
        ForkCause::Restore => Grounds::Restore,
    });

    match record {
        Record::Client => Verdict::SentBack(Grounds::FormerClient),

        // A broadcasting consumer that was stopped for a deletion is on no list. But it has all its
        // offsets from a broker, and this history has given none to its consumer group.
        Record::Clear if reader.is_push && reader.broadcasts && !is_group_admitted => sent_back,
        Record::Clear => Verdict::Believed,
        Record::Members => Verdict::Undecided,

        Record::Group | Record::Unknown if !is_group_admitted => sent_back,
        Record::Group | Record::Unknown if reader.client == 0 => Verdict::Undecided,
        Record::Unknown => sent_back,

        // A member whose registration had lapsed is on no list. A new one would have started at the
        // committed offset, and been admitted there.
        Record::Group if reader.is_push && !reader.broadcasts => sent_back,
        Record::Group => Verdict::Believed,
    }
}
