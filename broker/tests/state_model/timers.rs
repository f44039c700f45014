//! A naive model of delayed messages: a list of every timer ever set.

use broker_state::machine::{
    AppendDelayed, Command, DelayedMessage, Fire, NewMessage, Outcome, Recall, RecallOutcome,
    Rejection, Retry, ScheduleResult, SendBack, State, TimerId,
};
use commitlog::position::LogOffset;
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::strategy::BoxedStrategy;
use proto::{QueueId, Timestamp, Topic};

use crate::model::{ApplyContext, Destination, Model};
use crate::retention::{LiveReference, timer_id};
use crate::steps::{MessageStep, QUEUES, TOPICS, message_step, new_message, topic};

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// Every timer that was ever set, by number.
pub(crate) type Timers = Vec<Timer>;

#[derive(Debug, Clone)]
pub(crate) struct Timer {
    due: u64,
    /// `None` once the topic is deleted.
    topic: Option<Topic>,
    queue: QueueId,
    position: u64,
    message: NewMessage,
    sent: u64,
    status: TimerStatus,
    retry: Option<Retry>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TimerStatus {
    Waits,
    Fired,
    Recalled,
    /// Its topic was deleted.
    Dropped,
}

impl Model {
    pub(crate) fn append_delayed(
        &mut self,
        at: ApplyContext,
        c: &AppendDelayed,
    ) -> Result<Outcome, Rejection> {
        self.writable(&c.topic, c.queue)?;
        let mut messages = vec![];
        for (number, delayed) in c.messages.iter().enumerate() {
            let rest: usize = c.messages[number..].iter().map(|m| m.message.bytes.len()).sum();
            let position = at.end - rest as u64;
            messages.push(self.delay_one(at, c, delayed, position));
        }
        Ok(Outcome::Delayed { stamp: Timestamp(at.stamp), messages })
    }

    fn delay_one(
        &mut self,
        at: ApplyContext,
        c: &AppendDelayed,
        delayed: &DelayedMessage,
        position: u64,
    ) -> ScheduleResult {
        let DelayedMessage { due, message } = delayed;
        let earlier = self.sent_before(at, &c.topic, message.dedupe);
        if let Some(Destination::Delayed(number)) = earlier {
            return ScheduleResult::Waits { timer: TimerId { due: *due, number }, repeated: true };
        }
        if due.0 <= at.stamp || matches!(earlier, Some(Destination::ToQueue(_))) {
            return ScheduleResult::Queued(
                self.append_one(at, &c.topic, c.queue, position, message),
            );
        }
        let number = self.timers.len() as u64;
        self.timers.push(Timer {
            due: due.0,
            topic: Some(c.topic.clone()),
            queue: c.queue,
            position,
            message: message.clone(),
            sent: at.stamp,
            status: TimerStatus::Waits,
            retry: None,
        });
        self.remember(at, &c.topic, message, Destination::Delayed(number));
        ScheduleResult::Waits { timer: TimerId { due: *due, number }, repeated: false }
    }

    pub(crate) fn delay_retry(
        &mut self,
        at: ApplyContext,
        (topic, due): (Topic, u64),
        (position, message): (u64, NewMessage),
        retry: Retry,
    ) {
        self.remember(at, &topic, &message, Destination::Delayed(self.timers.len() as u64));
        self.timers.push(Timer {
            due,
            topic: Some(topic),
            queue: SendBack::QUEUE,
            position,
            message,
            sent: at.stamp,
            status: TimerStatus::Waits,
            retry: Some(retry),
        });
    }

    pub(crate) fn fire(&mut self, at: ApplyContext, c: Fire) -> Outcome {
        let mut ready: Vec<usize> = (0..self.timers.len()).collect();
        ready.retain(|n| {
            self.timers[*n].status == TimerStatus::Waits && self.timers[*n].due <= at.stamp
        });
        ready.sort_by_key(|n| (self.timers[*n].due, *n));
        ready.truncate(c.most as usize);
        let mut due = vec![];
        let mut dropped = 0;
        for number in ready {
            let timer = &mut self.timers[number];
            timer.status =
                if timer.topic.is_some() { TimerStatus::Fired } else { TimerStatus::Dropped };
            let timer = timer.clone();
            let Some(topic) = timer.topic else {
                dropped += 1;
                continue;
            };
            let queue = QueueId(timer.queue.0 % self.topics[&topic].config.queues.max(1));
            let offset = self.enqueue(at, &topic, queue, timer.position, &timer.message);
            self.retries.extend(timer.retry.map(|retry| ((topic, queue, offset), retry)));
            due.push(Timestamp(timer.due));
        }
        Outcome::Fired { stamp: Timestamp(at.stamp), due, dropped }
    }

    /// The references of pending timers whose topic exists.
    pub(crate) fn live_timers(&self) -> impl Iterator<Item = LiveReference> {
        let waiting =
            (0..).zip(&self.timers).filter(|(_, timer)| timer.status == TimerStatus::Waits);
        waiting.filter_map(|(number, timer)| {
            Some(LiveReference {
                reference: timer_id(timer.due, number),
                topic: timer.topic.clone()?,
                position: timer.position,
                len: timer.message.bytes.len() as u64,
            })
        })
    }

    pub(crate) fn relocate_timer(&mut self, number: u64, to: u64) {
        self.timers[usize::try_from(number).unwrap()].position = to;
    }

    /// Number of pending delayed messages of a topic.
    pub(crate) fn timers_of(&self, topic: &Topic) -> u64 {
        let waits = |timer: &&Timer| timer.status == TimerStatus::Waits;
        let here = self.timers.iter().filter(|timer| timer.topic.as_ref() == Some(topic));
        here.filter(waits).count() as u64
    }

    pub(crate) fn orphan_timers(&mut self, topic: &Topic) {
        for timer in self.timers.iter_mut().filter(|timer| timer.topic.as_ref() == Some(topic)) {
            timer.topic = None;
        }
    }

    pub(crate) fn recall(&mut self, at: ApplyContext, c: &Recall) -> Result<Outcome, Rejection> {
        self.topics.get(&c.topic).ok_or(Rejection::TopicNotFound)?;
        let number = usize::try_from(c.timer.number).unwrap();
        let ever_set = number < self.timers.len();
        let known = self.timers.get_mut(number);
        let known = known.filter(|timer| timer.due == c.timer.due.0);
        let forgotten = c.timer.due.0 + DAY_MS < at.stamp;
        let Some(timer) = known else {
            // A made-up id is indistinguishable from one that fired; recall handles have a
            // checksum.
            let fired = ever_set && c.timer.due.0 <= at.stamp && !forgotten;
            let outcome = if fired { RecallOutcome::Delivered } else { RecallOutcome::Unknown };
            return Ok(Outcome::Recalled(outcome));
        };
        let own = timer.topic.as_ref() == Some(&c.topic);
        Ok(Outcome::Recalled(match timer.status {
            TimerStatus::Waits if own => {
                timer.status = TimerStatus::Recalled;
                RecallOutcome::Done
            }
            TimerStatus::Waits | TimerStatus::Dropped => RecallOutcome::Unknown,
            _ if forgotten => RecallOutcome::Unknown,
            TimerStatus::Recalled if own => RecallOutcome::Done,
            TimerStatus::Recalled => RecallOutcome::Unknown,
            TimerStatus::Fired => RecallOutcome::Delivered,
        }))
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Each message has a delay from the last entry's log time; 0 for not delayed.
    Append {
        topic: usize,
        queue: u32,
        messages: Vec<(u64, MessageStep)>,
    },
    Fire {
        most: u32,
    },
    /// Recalls a timer that was set at some point, possibly with a wrong field.
    Recall {
        which: Index,
        wrong_due: bool,
        wrong_number: bool,
        topic: Option<usize>,
    },
}

pub(crate) fn step(topics: BoxedStrategy<usize>) -> impl Strategy<Value = Step> {
    let after = prop::sample::select(vec![0_u64, 1, 50, 100, 60_000, 600_000, DAY_MS]);
    let messages = prop::collection::vec((after, message_step()), 1..5);
    let other = prop_oneof![9 => Just(None), 1 => (0..TOPICS.len()).prop_map(Some)];
    let seldom = || prop::bool::weighted(0.05);
    prop_oneof![
        4 => (topics, 0..QUEUES, messages)
            .prop_map(|(topic, queue, messages)| Step::Append { topic, queue, messages }),
        2 => (0..12_u32).prop_map(|most| Step::Fire { most }),
        2 => (any::<Index>(), seldom(), seldom(), other).prop_map(
            |(which, wrong_due, wrong_number, topic)| Step::Recall {
                which, wrong_due, wrong_number, topic,
            }
        ),
    ]
}

pub(crate) fn resolve(step: &Step, model: &Model, now: u64) -> Command {
    match step {
        Step::Append { topic: t, queue, messages } => {
            let delayed = |(after, step): &(u64, MessageStep)| DelayedMessage {
                due: Timestamp(if *after == 0 { 0 } else { now + after }),
                message: new_message(step),
            };
            let messages = messages.iter().map(delayed).collect();
            Command::AppendDelayed(AppendDelayed {
                topic: topic(*t),
                queue: QueueId(*queue),
                messages,
            })
        }
        Step::Fire { most } => Command::Fire(Fire { most: *most }),
        Step::Recall { which, wrong_due, wrong_number, topic: other } => {
            let (mut id, of) = if model.timers.is_empty() {
                (TimerId { due: Timestamp(now), number: 0 }, topic(0))
            } else {
                let number = which.index(model.timers.len());
                let timer = &model.timers[number];
                let due = Timestamp(timer.due);
                let number = number as u64;
                (TimerId { due, number }, timer.topic.clone().unwrap_or(topic(0)))
            };
            id.due.0 += u64::from(*wrong_due);
            id.number += u64::from(*wrong_number);
            Command::Recall(Recall { topic: other.map_or(of, topic), timer: id })
        }
    }
}

/// Checks the listing and counts of pending timers.
pub(crate) fn check(state: &State, model: &Model) {
    let all = || (0..).zip(&model.timers).filter(|(_, timer)| timer.status == TimerStatus::Waits);
    assert_eq!(state.timers_pending(), all().count() as u64);
    assert_eq!(state.next_timer().map(|due| due.0), all().map(|(_, timer)| timer.due).min());
    for topic in (0..TOPICS.len()).map(topic) {
        let mut expected: Vec<_> = all()
            .filter(|(_, timer)| timer.topic.as_ref() == Some(&topic))
            .map(|(number, timer)| (timer.due, number, timer))
            .collect();
        expected.sort_by_key(|(due, number, _)| (*due, *number));
        assert_eq!(state.timers_pending_of(&topic), expected.len() as u64);
        let mut found = vec![];
        let mut from = Some(TimerId { due: Timestamp(0), number: 0 });
        while let Some(next) = from {
            let page = state.timer_page(&topic, next, 3, 5).unwrap();
            found.extend(page.timers);
            from = page.next;
        }
        assert_eq!(found.len(), expected.len());
        for (found, (due, number, timer)) in found.iter().zip(expected) {
            assert_eq!(found.timer, TimerId { due: Timestamp(due), number });
            assert_eq!((found.queue, found.sent.0), (timer.queue, timer.sent));
            assert_eq!(found.position, LogOffset(timer.position));
            assert_eq!(found.len as usize, timer.message.bytes.len());
        }
    }
}
