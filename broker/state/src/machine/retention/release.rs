//! Applies `ReleaseSegments`: lets the log have gaps.

use commitlog::position::LogOffset;

use super::commands::ReleaseSegments;
use crate::machine::base::Outcome;
use crate::machine::state::State;

impl State {
    /// A segment below this base that is not among [`State::live_segments`] is never read again.
    /// It never decreases, and is equal on replicas that applied the same entries.
    #[must_use]
    pub fn released_below(&self) -> LogOffset {
        self.queues.retained.released_below()
    }

    pub(crate) fn release_segments(&mut self, c: ReleaseSegments) -> Outcome {
        self.queues.retained.release_below(&mut self.core.batch, c.below);
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use proto::Timestamp;

    use super::*;
    use crate::machine::apply::script::{Script, message};
    use crate::machine::apply::table::Command;

    fn release(below: u64) -> Command {
        Command::ReleaseSegments(ReleaseSegments { below: LogOffset(below) })
    }

    #[test]
    fn a_release_covers_whole_segments_and_never_the_last_one() {
        let mut script = Script::with_messages(1);
        assert_eq!(script.state.released_below(), LogOffset(0));

        script.execute(release(1500));
        assert_eq!(script.state.released_below(), LogOffset(1000));

        script.execute(release(u64::MAX));
        let released = script.state.released_below();
        assert!(LogOffset(1000) < released && released <= script.state.retention_stats().end);

        script.execute(release(0));
        assert_eq!(script.restarted().state.released_below(), released);
    }

    #[test]
    fn a_gap_leaves_no_record() {
        let mut script = Script::with_queues(1);
        script.at(1).appends(0, &[message("old")]);
        script.at(2).execute(release(0));
        script.at(3).appends(0, &[message("new")]);
        assert_eq!(script.state.segment_started(LogOffset(2000)), Some(Timestamp(2)));

        script.at(4).execute(release(3000));
        let script = script.restarted();
        assert_eq!(script.state.segment_started(LogOffset(1000)), Some(Timestamp(1)));
        assert_eq!(script.state.segment_started(LogOffset(2000)), Some(Timestamp(3)));
    }
}
