//! The kinds of anomaly.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! kinds {
    ($($(#[doc = $doc:literal])+ $kind:ident = $name:literal,)*) => {
        /// The kind of an anomaly.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum Kind {
            $($(#[doc = $doc])+ #[serde(rename = $name)] $kind,)*
        }

        impl Kind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// The name in `results.json`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$kind => $name),* }
            }

            /// A one-sentence description, for the report.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$kind => concat!($($doc),+)),* }
            }
        }
    };
}

kinds! {
    // Messages.
    /// A message was received or read, but never sent.
    Phantom = "phantom",
    /// A message was received or read, although its send definitely failed.
    AbortedRead = "g1a",
    /// An acknowledged message is absent from a read to the end.
    LostWrite = "lost-write",
    /// A message that one reader saw is absent for another that read to the end.
    Vanished = "vanished",
    /// A message body was changed.
    CorruptPayload = "corrupt-payload",
    /// One send is stored at two offsets.
    Duplicate = "duplicate",
    /// One offset held two messages.
    InconsistentOffset = "inconsistent-offset",
    /// An offset below the highest one has no message.
    Gap = "gap",
    /// A message is not at its acknowledged offset.
    OffsetMismatch = "offset-mismatch",
    /// A batch is incomplete or not contiguous.
    BatchTorn = "batch-torn",
    // Deliveries.
    /// Delivered by a receive that began after its ack was confirmed.
    RedeliveryAfterAck = "redelivery-after-ack",
    /// Two deliveries of one message within its invisible duration.
    DoubleLease = "double-lease",
    /// Delivered, never acked, and never delivered again.
    Forgotten = "forgotten",
    /// Ready for delivery for too long, while receives were empty.
    Stuck = "stuck",
    /// Dead-lettered before its delivery attempts were used up.
    DeadLetterEarly = "dead-letter-early",
    /// Delivered more often than the group allows.
    DeadLetterLate = "dead-letter-late",
    /// Delivered to the group after it was seen in its dead-letter queue.
    RedeliveryAfterDeadLetter = "redelivery-after-dead-letter",
    /// A delivery that is counted as attempt zero.
    NoAttempt = "no-attempt",
    // Reads of a log.
    /// Offsets do not increase within one poll.
    IntNonmonotonicPoll = "int-nonmonotonic-poll",
    /// One poll skips an existing offset.
    IntPollSkip = "int-poll-skip",
    /// A reader skipped an existing offset between polls.
    PollSkip = "poll-skip",
    /// A poll returned an offset below the reader's position.
    NonmonotonicPoll = "nonmonotonic-poll",
    /// A poll missed a message that had been acknowledged at or after its offset.
    StalePoll = "stale-poll",
    /// One sender's later message is stored before its earlier one.
    NonmonotonicSend = "nonmonotonic-send",
    /// A message that was acknowledged before another was sent is stored after it.
    RealtimeOrder = "realtime-order",
    /// A queue's max offset was below an acknowledged send.
    StaleMaxOffset = "stale-max-offset",
    /// A queue's max offset exceeded the number of messages sent.
    PhantomMaxOffset = "phantom-max-offset",
    /// A queue's min offset decreased, passed the queue's end, or advanced without expiry.
    MinOffset = "min-offset",
    /// An acknowledged message was not found by its id or key.
    IndexLost = "index-lost",
    /// Replicas that applied the same entries have different states.
    Divergence = "divergence",
    // Registers.
    /// The operations have no linearization.
    NonLinearizable = "non-linearizable",
    /// A read returned a value that was never written.
    PhantomValue = "phantom-value",
    /// A consumer resumed below a committed offset.
    Regress = "regress",
    // Order.
    /// First deliveries of a message group are out of order.
    FifoOrder = "fifo-order",
    /// Delivered while an earlier message of its group was neither acked nor dead-lettered.
    HolViolation = "hol-violation",
    /// A redelivery skips an earlier unacked message.
    SkipRedelivery = "skip-redelivery",
    /// Two consumers hold messages of one message group.
    FifoDoubleOwner = "fifo-double-owner",
    /// A retried receive got different messages.
    AttemptMismatch = "attempt-mismatch",
    // Transactions.
    /// A half message was delivered before its commit was invoked.
    EarlyHalf = "early-half",
    /// A transaction that its producer rolled back was delivered.
    PhantomCommit = "phantom-commit",
    /// A committed transaction was never delivered.
    LostCommit = "lost-commit",
    /// A commit and a rollback of one transaction were both confirmed.
    Conflict = "conflict",
    /// A committed transaction is stored at two offsets.
    DoubleCommit = "double-commit",
    /// The sum of all accounts changed.
    Unbalanced = "unbalanced",
    /// A transaction was checked long after its commit or rollback was confirmed.
    CheckAfterResolve = "check-after-resolve",
    /// An unresolved half message never got a transaction check.
    CheckMissing = "check-missing",
    // Delays.
    /// Delivered before its due time.
    Early = "early",
    /// Delivered too long after its due time.
    Late = "late",
    /// Delivered although its recall was confirmed.
    RecalledButDelivered = "recalled-but-delivered",
    // Groups.
    /// A queue had no reader for too long.
    Unowned = "unowned",
    /// A queue had two readers in an exclusive group.
    DualOwner = "dual-owner",
    // Metadata.
    /// A listing omits an added element.
    SetStale = "set-stale",
    /// A listing has an element that was never added.
    SetPhantom = "set-phantom",
    /// A listing has a removed element.
    SetResurrected = "set-resurrected",
    /// A route named a former leader for too long.
    StaleRoute = "stale-route",
    // Access control.
    /// A request succeeded more than 5 s after its user's revocation was acknowledged.
    RevocationUndone = "revocation-undone",
    // The cluster as a whole.
    /// Write downtime exceeded the bound for this fault.
    SlowRecovery = "slow-recovery",
    /// Sends kept failing while no fault was active.
    Standstill = "standstill",
    /// A node reported ready while no client could send.
    FalselyReady = "falsely-ready",
    /// The cluster was not ready in time after the last fault.
    NotReady = "not-ready",
    /// A majority lost part of its log or state, and no other replica has it.
    Stranded = "stranded",
    /// A node did not detect a disk failure or corruption.
    Unnoticed = "unnoticed",
    /// A process exited unexpectedly.
    UnexpectedExit = "unexpected-exit",
    /// A node logged a panic.
    Panic = "panic",
    /// Voters are missing after the last heal.
    MembersMissing = "members-missing",
    /// A voter was removed earlier, or never belonged to the group.
    Stranger = "stranger",
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
