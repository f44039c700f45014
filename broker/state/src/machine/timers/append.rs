//! Applies `AppendDelayed`: sets timers for delayed messages.

use commitlog::position::LogOffset;
use proto::{QueueId, QueueOffset, Timestamp};

use super::TimerApplier;
use super::commands::{AppendDelayed, DelayedMessage};
use super::keys::timer::Timer;
use crate::machine::base::{
    ApplyContext, Effect, Outcome, Rejection, ScheduleResult, TimerId, level, limits,
};
use crate::machine::queues::{DELAYED, DedupEntry, HALF};
use crate::store::{self, TopicId};

const _: () = assert!(DELAYED.0 >= limits::QUEUES);

impl TimerApplier<'_> {
    pub(crate) fn append_delayed(
        &mut self,
        at: ApplyContext,
        c: &AppendDelayed,
    ) -> Result<Outcome, store::Error> {
        let (topic, head) = match self.catalog.writable(self.core, &c.topic, c.queue) {
            Ok(found) => found,
            Err(rejection) => return Ok(Outcome::Rejected(rejection)),
        };
        if self.timers.total() + c.messages.len() as u64 > self.core.limits.timers {
            return Ok(Outcome::Rejected(Rejection::TooManyTimers {
                max: self.core.limits.timers,
            }));
        }
        let bytes: u64 = c.messages.iter().map(|m| m.message.bytes.len() as u64).sum();
        let mut position = LogOffset(at.end.0 - bytes);
        let mut messages = Vec::with_capacity(c.messages.len());
        for delayed in &c.messages {
            messages.push(self.accept(at.stamp, topic, c.queue, delayed, position)?);
            position = position + delayed.message.bytes.len() as u64;
        }
        if messages.iter().any(|m| matches!(m, ScheduleResult::Queued(placed) if !placed.repeated))
        {
            self.queues.grown.entry((topic, c.queue)).or_insert(head);
            let effect = Effect::Appended { topic: c.topic.clone(), queue: c.queue };
            self.core.effects.push(effect);
        }
        let due = |accepted: &ScheduleResult| match accepted {
            ScheduleResult::Waits { timer, repeated: false } => Some(timer.due),
            ScheduleResult::Waits { .. } | ScheduleResult::Queued(_) => None,
        };
        if let Some(due) = messages.iter().filter_map(due).min() {
            self.core.effects.push(Effect::Scheduled { due });
        }
        Ok(Outcome::Delayed { stamp: at.stamp, messages })
    }

    fn accept(
        &mut self,
        stamp: Timestamp,
        topic: TopicId,
        queue: QueueId,
        delayed: &DelayedMessage,
        position: LogOffset,
    ) -> Result<ScheduleResult, store::Error> {
        let DelayedMessage { due, message } = delayed;
        let due = *due;
        let earlier = self.queues.dedupe.find(message.dedupe, topic, stamp)?;
        if let Some((DELAYED, QueueOffset(number))) = earlier {
            return Ok(ScheduleResult::Waits { timer: TimerId { due, number }, repeated: true });
        }
        let queued = earlier.is_some_and(|(queue, _)| queue != HALF);
        if due <= stamp || queued {
            let placed = self.queues.append_once(
                self.core,
                self.catalog,
                topic,
                queue,
                message,
                position,
            )?;
            if !placed.repeated {
                self.core.count_sent(1);
                self.queues.retained.add(topic, position, 1, message.bytes.len() as u64);
            }
            return Ok(ScheduleResult::Queued(placed));
        }
        let timer = Timer {
            topic,
            queue,
            position,
            len: u32::try_from(message.bytes.len()).expect("a message is below 4 GiB"),
            checksum: message.checksum_if(self.core.level >= level::KEPT_CHECKSUMS),
            tag_hash: message.tag_hash,
            sent: stamp,
            key_hashes: message.key_hashes.as_slice().into(),
            retry: None,
        };
        self.queues.retained.add(topic, position, 1, timer.len.into());
        self.core.count_sent(1);
        let timer = self.timers.set(&mut self.core.batch, due, timer);
        if let Some(id) = message.dedupe {
            let offset = QueueOffset(timer.number);
            self.queues.dedupe.remember(DedupEntry { id, topic, queue: DELAYED, offset }, stamp)?;
        }
        Ok(ScheduleResult::Waits { timer, repeated: false })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::apply::script::{Script, delayed, message, topic, waits};
    use crate::machine::apply::table::Command;
    use crate::machine::base::AppendResult;
    use crate::machine::queues::{Append, NewMessage};

    fn queue_end(script: &Script) -> u64 {
        script.state.topic(&topic()).unwrap().offsets(QueueId(0)).unwrap().end.0
    }

    #[test]
    fn a_delayed_message_is_in_no_queue_and_the_others_are() {
        let mut script = Script::with_queues(1);
        let outcome = script.at(100).delays(&[
            delayed(500, message("later")),
            delayed(100, message("now")),
            delayed(0, message("normal")),
            delayed(300, message("sooner")),
        ]);
        let queued = |offset| {
            let queue = QueueId(0);
            let offset = QueueOffset(offset);
            ScheduleResult::Queued(AppendResult { queue, offset, repeated: false })
        };
        let messages = vec![waits(500, 0), queued(0), queued(1), waits(300, 1)];
        assert_eq!(outcome, Outcome::Delayed { stamp: Timestamp(100), messages });
        let appended = Effect::Appended { topic: topic(), queue: QueueId(0) };
        assert_eq!(script.effects, [appended, Effect::Scheduled { due: Timestamp(300) }]);
        let script = script.restarted();
        assert_eq!(queue_end(&script), 2);
        assert_eq!(script.state.next_timer(), Some(Timestamp(300)));
        assert_eq!(script.state.timers_pending(), 2);
    }

    #[test]
    fn a_repeated_send_gets_the_same_timer() {
        let mut script = Script::with_queues(1);
        let sent = |id| NewMessage { dedupe: Some(id), ..message("m") };
        let later = || delayed(500, sent(1));
        assert_eq!(script.delayed(&[later()]), [waits(500, 0)]);
        let repeated = ScheduleResult::Waits {
            timer: TimerId { due: Timestamp(500), number: 0 },
            repeated: true,
        };
        assert_eq!(script.delayed(&[later()]), [repeated]);
        assert!(script.effects.is_empty());
        let mut script = script.restarted();
        // The same timer is returned even once it is due, and after it has fired.
        assert_eq!(script.at(500).delayed(&[later()]), [repeated]);
        assert_eq!(script.fires(9), [500]);
        assert_eq!(script.delayed(&[later()]), [repeated]);
        assert_eq!((queue_end(&script), script.state.timers_pending()), (1, 0));

        // A message that was enqueued immediately is not delayed when its send is retried.
        let late = || delayed(400, sent(2));
        let placed = |repeated| {
            let queue = QueueId(0);
            let offset = QueueOffset(1);
            [ScheduleResult::Queued(AppendResult { queue, offset, repeated })]
        };
        assert_eq!(script.delayed(&[late()]), placed(false));
        assert_eq!(script.delayed(&[late()]), placed(true));
        assert_eq!(script.delayed(&[delayed(9000, sent(2))]), placed(true));
    }

    #[test]
    fn a_timers_number_is_no_offset_of_a_plain_send() {
        let mut script = Script::with_queues(1);
        let sent = || NewMessage { dedupe: Some(1), ..message("m") };
        script.delays(&[delayed(500, sent())]);
        let topic = topic();
        let queue = QueueId(0);
        let append = Append { topic, queue, messages: vec![sent()] };
        let messages = vec![AppendResult { queue, offset: QueueOffset(0), repeated: false }];
        let stamp = Timestamp(0);
        assert_eq!(script.execute(Command::Append(append)), Outcome::Appended { stamp, messages });
    }

    #[test]
    fn what_cannot_be_stored_is_rejected() {
        let mut script = Script::new();
        let none = script.delays(&[delayed(5, message("x"))]);
        assert_eq!(none, Outcome::Rejected(Rejection::TopicNotFound));
    }
}
