//! `SkipRetries`: takes entries of a retry topic away from its consumer group.
//!
//! The retries of all topics share one queue, so an offset cannot skip those of one topic.

use proto::{ConsumerGroup, QueueId, QueueOffset, remoting};

use super::{DeadLetterApplier, SendBack};
use crate::machine::base::{Outcome, Rejection, layout};
use crate::machine::subscriptions::keys::progress;

const QUEUE: QueueId = SendBack::QUEUE;

/// No consumer receives these entries of the consumer group's retry topic any more. Offsets that the
/// queue does not hold are ignored. Returns `Done`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipRetries {
    pub group: ConsumerGroup,
    pub offsets: Vec<QueueOffset>,
}

layout! {
    struct SkipRetries { group, offsets }

    fn work(&self) -> usize {
        self.offsets.len()
    }
}

impl DeadLetterApplier<'_> {
    pub(crate) fn skip_retries(&mut self, c: &SkipRetries) -> Outcome {
        let found = self.catalog.topics.find(&remoting::retry_topic(&c.group));
        let Some((topic, held)) = found.and_then(|(id, topic)| Some((id, topic.offsets(QUEUE)?)))
        else {
            return Outcome::Rejected(Rejection::TopicNotFound);
        };
        let Some(group) = self.catalog.groups.id(&c.group) else {
            return Outcome::Rejected(Rejection::GroupNotFound);
        };

        for offset in c.offsets.iter().filter(|offset| held.contains(offset)) {
            self.dead_letters.withdraw(self.core, (topic, QUEUE, *offset));
        }

        // The skipped entries at the front stop counting as lag, even if no consumer is running.
        let next = self.subscriptions.next(group, topic, QUEUE).max(held.start);
        if let Some(end) = self.dead_letters.withdrawn_until((topic, QUEUE, next)) {
            self.subscriptions.set_next(group, topic, QUEUE, end);
            progress::put(&mut self.core.batch, (group, topic, QUEUE), end);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, commit, config, group, message, put_topic, topic};
    use crate::machine::apply::table::Command;
    use crate::machine::dead_letters::commands::{MoveRetries, MovedRetry};
    use crate::machine::dead_letters::keys::exclusive::Recipient;
    use crate::machine::queues::Append;

    fn skip(offsets: &[u64]) -> Command {
        let offsets = offsets.iter().copied().map(QueueOffset).collect();
        Command::SkipRetries(SkipRetries { group: group(), offsets })
    }

    fn with_retries(count: usize) -> Script {
        let mut script = Script::with_messages(1);
        let retries = remoting::retry_topic(&group());
        script.execute(commit(0, 1));
        script.execute(put_topic(retries.as_str(), config(1, 1)));

        let messages = vec![message("x"); count];
        script.execute(Command::Append(Append { topic: retries, queue: QUEUE, messages }));
        script
    }

    fn delivered(script: &Script, end: u64) -> Vec<u64> {
        let retries = remoting::retry_topic(&group());
        let is_delivered =
            |offset: &u64| script.state.is_for(&group(), &retries, QUEUE, QueueOffset(*offset));
        (0..end).filter(is_delivered).collect()
    }

    #[test]
    fn golden() {
        let bytes = b"\xdf\0\x05audit\0\x01\0\0\0\0\0\0\0\x03";
        assert_eq!(skip(&[3]).encode().concat(), bytes);
        assert_eq!(Command::decode(bytes[..].into()), Ok(skip(&[3])));
    }

    #[test]
    fn skipped_retries_are_neither_delivered_nor_moved() {
        let mut script = with_retries(5);
        assert_eq!(script.execute(skip(&[0, 1, 1, 3, 5])), Outcome::Done);
        let digest = script.state.digest();
        let mut script = script.restarted();
        assert_eq!(script.state.digest(), digest);
        assert_eq!(delivered(&script, 6), [2, 4, 5], "offset 5 did not exist yet");

        let retries = vec![MovedRetry { topic: topic(), queue: QUEUE, attempts: 1 }; 3];
        let moved = MoveRetries { group: group(), from: QueueOffset(2), retries };
        let outcome = script.execute(Command::MoveRetries(moved));
        assert_eq!(outcome, Outcome::Redriven { count: 3, next: QueueOffset(5) });
        assert_eq!(script.pops_range(1..4).len(), 2);
    }

    #[test]
    fn a_skip_splits_a_range_of_redriven_retries() {
        let mut script = with_retries(5);
        let state = &mut script.state;
        let retries = state.catalog.topics.id(&remoting::retry_topic(&group())).unwrap();
        let to = Recipient { group: state.catalog.groups.id(&group()).unwrap(), attempts: 0 };
        for offset in (0..5).map(QueueOffset) {
            state.dead_letters.make_exclusive(&mut state.core, (retries, QUEUE, offset), to);
        }

        script.execute(skip(&[2, 3, 0]));
        let script = script.restarted();
        assert_eq!(delivered(&script, 5), [1, 4]);
        for offset in [1, 4].map(QueueOffset) {
            let recipient = script.state.dead_letters.recipient((retries, QUEUE, offset));
            assert_eq!(recipient, Some(to.group));
        }
    }
}
