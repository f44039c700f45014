//! Describes the segments of the log, for the leader's decisions about space.

use commitlog::position::LogOffset;
use proto::Timestamp;

use crate::machine::queues::keys::retained::LiveRefs;
use crate::machine::state::State;

/// What a relocation writes for one reference, apart from its message and its topic's name.
const RELOCATION_OVERHEAD: u64 = 29;

/// A segment that the replicas keep.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Segment {
    pub base: LogOffset,
    /// When the next segment began; `None` for the last one.
    pub ended: Option<Timestamp>,
    /// Without references, the segment only awaits its release.
    pub live: LiveRefs,
}

impl State {
    /// The segments from the floor to the log's end, without the gaps.
    pub fn kept_segments(&self) -> Vec<Segment> {
        let retained = &self.queues.retained;
        let size = retained.segment();
        let end = retained.mark().end;
        let describe = |base: LogOffset| Segment {
            base,
            ended: retained.started(base + size),
            live: retained.of_segment(base),
        };

        let first_unreleased = retained.released_below().max(retained.floor());
        let released = retained.segments().map(|(base, _)| base);
        let released = released.take_while(|base| *base < first_unreleased);
        let unreleased = std::iter::successors(Some(first_unreleased), |base| Some(*base + size));

        released.chain(unreleased.take_while(|base| *base <= end)).map(describe).collect()
    }

    /// The base of the segment in which the last command ended.
    pub fn last_segment(&self) -> LogOffset {
        self.queues.retained.mark().end
    }

    pub fn segment_refs(&self, base: LogOffset) -> LiveRefs {
        self.queues.retained.of_segment(base)
    }

    /// About how many bytes a relocation of all of a segment's messages writes.
    pub fn relocation_bytes(&self, base: LogOffset) -> u64 {
        let mut bytes = 0;
        for (topic, live) in self.queues.retained.topics_of(base) {
            let name = self.catalog.topics.get(topic).name().as_str();
            bytes += live.bytes + live.references * (RELOCATION_OVERHEAD + name.len() as u64);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, message};
    use crate::machine::{Command, Mark, ReleaseSegments};

    #[test]
    fn a_dead_segment_is_kept_until_it_is_released() {
        let mut script = Script::with_queues(1);
        script.appends(0, &[message("old")]);
        script.execute(Command::Mark(Mark));
        script.appends(0, &[message("new")]);
        let kept = |script: &Script| -> Vec<_> {
            let segments = script.state.kept_segments();
            segments.iter().map(|segment| (segment.base.0, segment.live.references)).collect()
        };
        assert_eq!(kept(&script), [(1000, 1), (2000, 0), (3000, 1)]);

        script.execute(Command::ReleaseSegments(ReleaseSegments { below: LogOffset(3000) }));
        assert_eq!(kept(&script), [(1000, 1), (3000, 1), (4000, 0)]);
    }
}
