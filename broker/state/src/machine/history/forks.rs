//! Records restores as forks, and applies the commands that concern forks. See decision 51.

use std::time::Duration;

use proto::{QueueId, QueueOffset, Timestamp, Topic};

use crate::machine::base::{Outcome, layout, level};
use crate::machine::offsets::admissions::ReaderKey;
use crate::machine::offsets::forks::QueueEnds;
use crate::machine::offsets::former_readers::FormerReaders;
use crate::machine::state::State;

/// A restore from below feature level 10 is recorded if the level is reached within this time. After
/// that, too many consumers have gone on without an admission.
const ADOPTION_WINDOW: Duration = Duration::from_mins(10);

/// Records that a reader's offsets are from after a fork. Returns `Done`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AdmitReader {
    pub reader: ReaderKey,
    /// The time of the queue's last fork, as the leader saw it.
    pub fork: Timestamp,
}

layout!(struct AdmitReader { reader, fork });

/// Follows the deletion of a topic, with the readers that the leader knew. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutFormerReaders {
    pub topic: Topic,
    pub deleted_at: Timestamp,
    pub readers: FormerReaders,
}

layout!(struct PutFormerReaders { topic, deleted_at, readers });

/// Follows `EndHistory` when a failover is called off. The other history left this one at an earlier
/// point, which is unknown. No leader proposes it. Returns `Done`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResumeHistory;

layout! { struct ResumeHistory {} }

impl State {
    pub(crate) fn resume_history(&mut self, _: ResumeHistory) -> Outcome {
        self.forks.add_resumption(&mut self.core.batch, self.core.stamp);
        Outcome::Done
    }

    pub(crate) fn admit_reader(&mut self, c: AdmitReader) -> Outcome {
        if self.catalog.topics.find_id(c.reader.topic).is_some() {
            self.admissions.admit(&mut self.core.batch, c.reader, c.fork, self.core.stamp);
        }
        Outcome::Done
    }

    pub(crate) fn put_former_readers(&mut self, c: PutFormerReaders) -> Outcome {
        self.forks.put_former_readers(&mut self.core.batch, c.topic, c.deleted_at, c.readers);
        Outcome::Done
    }

    /// Called before each entry with commands, once a new history has begun.
    pub(crate) fn update_forks(&mut self) {
        if self.core.level < level::FORKS {
            return;
        }

        let now = self.core.stamp;
        self.forks.expire(&mut self.core.batch, now);
        self.admissions.expire(&mut self.core.batch, now);

        if let Some(began) = self.queues.history().and_then(|history| history.began)
            && self.forks.last_restore() < Some(began)
            && now < began.plus(ADOPTION_WINDOW)
        {
            let ends = self.restored_ends();
            self.forks.add_restore(&mut self.core.batch, began, ends);
        }
    }

    /// The ends of a queue are sorted, so that of the last restore replaces the others.
    fn restored_ends(&self) -> QueueEnds {
        let mut ends = QueueEnds::new();
        for &(topic, queue, end) in self.queues.histories.shifts.keys() {
            if end > QueueOffset(0) {
                ends.insert((topic, queue), end);
            }
        }
        ends
    }

    /// False if the queue certainly has one history. Every pull and commit asks this.
    pub fn may_have_forked(&self, topic: &Topic, queue: QueueId) -> bool {
        self.queues.history().is_some()
            || self.forks.deletion_time(topic).is_some()
            || self.restore_point(topic, queue).is_some()
            || self.has_unrecorded_deletion(topic)
    }

    /// Below feature level 10, only a tombstone shows that a topic had a predecessor.
    pub fn has_unrecorded_deletion(&self, topic: &Topic) -> bool {
        self.core.level < level::FORKS && self.catalog.tombstones.has_topic(topic.as_str())
    }
}

#[cfg(test)]
mod tests {
    use proto::clock::millis;

    use super::*;
    use crate::machine::apply::script::{Script, config, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::base::level::RaiseLevel;
    use crate::machine::offsets::forks::FORK_LIFETIME;
    use crate::machine::offsets::former_readers::FormerReader;
    use crate::machine::{DeleteTopic, EndHistory};
    use crate::store::TopicId;

    const READER: ReaderKey =
        ReaderKey { topic: TopicId(1), queue: QueueId(2), group: 3, is_client: true, id: 4 };
    const ADMIT: Command = Command::AdmitReader(AdmitReader { reader: READER, fork: Timestamp(5) });
    const RAISE: Command = Command::RaiseLevel(RaiseLevel { level: level::FORKS });

    fn common_ends(script: &Script) -> Vec<u64> {
        let id = script.state.catalog.topics.id(&topic()).unwrap();
        let forks = script.state.forks.of_queue(&topic(), id, QueueId(0));
        forks.iter().map(|fork| fork.common_end.0).collect()
    }

    #[test]
    fn golden() {
        let bytes = ADMIT.encode().concat();
        let reader = b"\xc6\0\0\0\x01\0\0\0\x02\0\0\0\0\0\0\0\x03\x01\0\0\0\0\0\0\0\x04";
        assert_eq!(bytes, [&reader[..], b"\0\0\0\0\0\0\0\x05"].concat());
        assert_eq!(Command::decode(bytes.into()), Ok(ADMIT));
        assert_eq!(Command::ResumeHistory(ResumeHistory).encode().concat(), b"\xcb");
    }

    fn put_former_readers(deleted_at: Timestamp) -> Command {
        let readers = FormerReaders::new(vec![FormerReader { group: 3, client: 4 }]).unwrap();
        Command::PutFormerReaders(PutFormerReaders { topic: topic(), deleted_at, readers })
    }

    #[test]
    fn golden_former_readers() {
        let command = put_former_readers(Timestamp(5));
        let bytes = command.encode().concat();
        let head = b"\xde\0\x06orders\0\0\0\0\0\0\0\x05";
        let readers = b"\0\x01\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x04";
        assert_eq!(bytes, [&head[..], readers].concat());
        assert_eq!(Command::decode(bytes.into()), Ok(command));
    }

    #[test]
    fn former_readers_belong_to_one_deletion_and_expire_with_it() {
        let delete = || Command::DeleteTopic(DeleteTopic { topic: topic() });
        let is_recorded = |script: &Script| script.state.forks.former_readers(&topic()).is_some();
        let mut script = Script::with_messages(3);
        script.execute(Command::RaiseLevel(RaiseLevel { level: level::FORMER_READERS }));
        script.at(1_000_000).execute(delete());
        script.execute(put_former_readers(Timestamp(1_000_000)));

        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert!(script.state.forks.former_readers(&topic()).unwrap().has_group(3));

        script.execute(put_topic("orders", config(1, 1)));
        script.at(2_000_000).execute(delete());
        script.execute(put_former_readers(Timestamp(1_000_000)));
        let mut script = script.restarted();
        assert!(!is_recorded(&script));

        script.execute(put_former_readers(Timestamp(2_000_000)));
        assert!(is_recorded(&script));
        script.at(2_000_001 + millis(FORK_LIFETIME)).execute(RAISE);
        assert!(!is_recorded(&script.restarted()));
    }

    #[test]
    fn forks_and_admissions_survive_a_restart_and_expire() {
        let mut script = Script::with_messages(3);
        script.execute(RAISE);
        script.execute(Command::DeleteTopic(DeleteTopic { topic: topic() }));
        script.execute(put_topic("orders", config(1, 1)));
        for time in [1_000_000, 2_000_000] {
            script.appends(0, &[message("kept")]);
            script.execute(Command::ResumeHistory(ResumeHistory));
            script.execute(Command::EndHistory(EndHistory::default()));
            script.at(time).execute(ADMIT);
        }

        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(common_ends(&script), [0, 1, 2]);
        assert!(script.state.forks.has_resumed());
        assert_eq!(script.state.admissions.last_fork(READER), Some(Timestamp(5)));

        script.at(2_000_001 + millis(FORK_LIFETIME)).execute(RAISE);
        let script = script.restarted();
        assert!(common_ends(&script).is_empty());
        assert!(!script.state.forks.has_resumed());
        assert_eq!(script.state.admissions.last_fork(READER), None);
    }
}
