//! Records the state digest at the latest marks in the log. These digests are not part of the
//! replicated state, and are lost on restart.

use commitlog::position::LogIndex;

use crate::machine::base::{ApplyContext, Digest, Outcome, layout};
use crate::machine::state::State;

/// Number of digests retained.
const MAX_DIGESTS: usize = 16;

impl State {
    pub(crate) fn mark(&mut self, at: ApplyContext, _: Mark) -> Outcome {
        self.marks.due = true;
        Outcome::Marked { index: at.index }
    }

    /// Whether the entry that was just applied held a mark.
    pub(super) fn take_due_mark(&mut self) -> bool {
        std::mem::take(&mut self.marks.due)
    }

    /// Records the digest as of the last entry. All changes have been written by then, so the
    /// result does not depend on batching.
    pub(super) fn remember_digest(&mut self) {
        let Some(applied) = self.applied() else { return };
        let digest = self.digest();
        let digests = &mut self.marks.digests;
        digests.truncate(MAX_DIGESTS - 1);
        digests.push_front((applied.index, digest));
    }

    /// The digest at the mark in this entry. `None` if this replica has not applied the entry since
    /// it started, or has evicted the digest.
    #[must_use]
    pub fn digest_at(&self, index: LogIndex) -> Option<Digest> {
        let found = self.marks.digests.iter().find(|(at, _)| *at == index);
        found.map(|(_, digest)| *digest)
    }
}

/// Makes each replica record its state digest as of the entry that contains this command. Does not
/// change the state. Returns `Outcome::Marked`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark;

layout! { struct Mark {} }

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, message};
    use crate::machine::apply::table::Command;

    #[test]
    fn a_mark_remembers_the_digest_and_changes_nothing() {
        let mut script = Script::with_queues(2);
        script.appends(0, &[message("x")]);
        let Outcome::Marked { index } = script.execute(Command::Mark(Mark)) else {
            panic!("another outcome");
        };
        let marked = script.state.digest_at(index).expect("just marked");
        assert_eq!(marked, script.state.digest());
        script.appends(0, &[message("y")]);
        assert_eq!(script.state.digest_at(index), Some(marked));
        assert_ne!(script.state.digest(), marked);
        assert_eq!(script.state.digest_at(LogIndex(index.0 + 1)), None);
        for _ in 0..2 * MAX_DIGESTS {
            script.execute(Command::Mark(Mark));
        }
        assert_eq!(script.state.digest_at(index), None, "long ago");
    }
}
