//! Injected bugs, with which the fault suite shows that it detects them.
//!
//! A process has at most one, injected before startup (`fault.bug=B07`), and only in a build with
//! `fault-injection`. Each bug site is one line that checks for the bug by name. `jepsen selftest`
//! runs each bug in the configuration that must detect it.

use std::str::FromStr;
use std::sync::atomic::{AtomicU8, Ordering};

macro_rules! bugs {
    ($($(#[doc = $what:literal])+ $bug:ident = $number:literal,)*) => {
        /// An injectable bug. The names match `docs/testing/injected-bugs.md`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Bug {
            $($(#[doc = $what])+ $bug = $number,)*
        }

        impl Bug {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$bug),*];

            /// The name used in `fault.bug`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$bug => stringify!($bug)),* }
            }
        }
    };
}

bugs! {
    /// `raft`, network client: an append without a response for 100 ms counts as replicated, so
    /// sends are acknowledged without a quorum.
    B01 = 1,
    /// `commitlog`, writer: appends are acknowledged up to half a second before they are synced.
    B02 = 2,
    /// `commitlog`, spares: the directory is not synced when a segment is created.
    B03 = 3,
    /// `commitlog`, hard state: it is not synced, so a vote can be lost.
    B04 = 4,
    /// `broker`, operations: reads skip the read index.
    B05 = 5,
    /// `raft`, network: a replica treats every entry it receives as committed.
    B06 = 6,
    /// `broker`, state: the applied index becomes durable before the applied changes.
    B07 = 7,
    /// `broker`, operations: committed offsets are served from a leader-local table.
    B08 = 8,
    /// `broker`, state: a half message enters its queue at once.
    B09 = 9,
    /// `broker`, state: a transaction's resolution is not checked against an earlier one.
    B10 = 10,
    /// `broker`, state: a transaction's resolution is not written to the store.
    B11 = 11,
    /// `broker`, state: each replica decides by its own clock which timers are due.
    B12 = 12,
    /// `broker`, tasks: a new leader does not fire timers set by an earlier leader.
    B13 = 13,
    /// `broker`, state: the firing of a timer is not written to the store.
    B14 = 14,
    /// `broker`, operations: acks are confirmed from memory and proposed later.
    B15 = 15,
    /// `broker`, operations and state: deliveries become visible to the next receiver half a second
    /// early.
    B16 = 16,
    /// `broker`, operations and state: a blocked message group keeps being delivered.
    B17 = 17,
    /// `broker`, state: after a snapshot install, each queue starts in its middle.
    B18 = 18,
    /// `raft`, start: a replica that lost the end of its log votes before a leader has caught it
    /// up.
    B19 = 19,
    /// `commitlog`, segments: body checksums are not verified on read.
    B20 = 20,
    /// `commitlog`, recovery: corruption anywhere in the last segment is treated as the end of the
    /// log.
    B21 = 21,
    /// `commitlog`, writer: a failed sync is ignored.
    B22 = 22,
    /// `broker`, operations: a disk that was full once is treated as full forever.
    B23 = 23,
    /// `broker`, state: sends are deduplicated for only 100 ms.
    B24 = 24,
    /// `commitlog`, writer: writes buffered before a segment roll are dropped.
    B25 = 25,
    /// `raft`, proposals: a proposal undecided after 300 ms is reported as not applied.
    B26 = 26,
    /// `broker`, operations: a batch is proposed as two commands.
    B27 = 27,
    /// `raft`, read barrier: a leader confirmed less than 5 s ago by its wall clock skips the
    /// confirmation.
    B28 = 28,
    /// `raft`, purge: a snapshot is relied on although none of it is on disk.
    B29 = 29,
    /// `broker`, state: a duplicate send gets the queue's end offset in its response.
    B30 = 30,
    /// `broker`, sessions: a member that left keeps its queue assignment.
    B31 = 31,
    /// `broker`, registration: NameServers learn only of the first leader.
    B32 = 32,
    /// `broker`, state: log time is the clock of each replica.
    B33 = 33,
    /// `broker`, tasks: a new leader sends no checks for the transactions it inherits.
    B34 = 34,
    /// `raft`, snapshots: a replica that installs one keeps its previous membership.
    B35 = 35,
}

/// Whether this build contains injected bugs and fault hooks. The shipped build does not.
pub const FAULT_INJECTION: bool = cfg!(feature = "fault-injection");

static INJECTED: AtomicU8 = AtomicU8::new(0);

impl Bug {
    /// Whether this bug is active in this process. Always false without [`FAULT_INJECTION`].
    #[inline]
    #[must_use]
    pub fn is_injected(self) -> bool {
        FAULT_INJECTION && INJECTED.load(Ordering::Relaxed) == self as u8
    }

    /// Makes this the only active bug of the process. For tests, before startup.
    pub fn inject(self) {
        tracing::warn!(bug = self.name(), "sown as asked for");
        INJECTED.store(self as u8, Ordering::Relaxed);
    }

    /// Deactivates the injected bug. For tests that share a process.
    pub fn clear() {
        INJECTED.store(0, Ordering::Relaxed);
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|bug| bug.name() == text);
        found.copied().ok_or_else(|| format!("no bug is called {text:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_have_their_names_and_none_is_there_unless_sown() {
        for bug in Bug::ALL {
            assert_eq!(bug.name().parse(), Ok(*bug));
            assert!(!bug.is_injected());
        }
        assert!("B99".parse::<Bug>().is_err());
    }
}
