//! Keeps a message that crashes its consumer from using up the attempts of its neighbours.
//!
//! A *suspect* is a message that has few attempts left, and whose last one ended without an answer,
//! unless a consumer has evidently survived it ([`super::survivals`]).
//! Suspects come in responses of their own: one, then two, then four, and so on until the responses
//! are full again. A last attempt is made alone. See decision 63. Uses no clock and no lock.

use std::cell::Cell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use proto::{ClientId, QueueId, QueueOffset, limits};

use crate::machine::{DueDelivery, State};

/// One attempt without an answer is no evidence: every killed consumer leaves many of them.
pub(crate) const SUSPECT_FROM_ATTEMPT: u32 = 2;
/// Only so many of a message's last attempts are made apart, which spares shorter outages. They
/// suffice to split a batch of 32.
pub(crate) const SUSPECT_ATTEMPTS: u32 = 5;
/// A simple consumer's poison message leaves one batch unanswered. More messages than this mean an
/// outage.
pub(crate) const OUTAGE_MESSAGES: usize = 2 * limits::RECEIVE_BATCH;
/// Once a response may have this many suspects, they are treated like other messages.
const FULL_RESPONSE: usize = limits::RECEIVE_BATCH;
/// Last attempts share responses once this many suspects in a row have been answered.
const ANSWERS_FOR_LAST_ATTEMPTS: usize = limits::RECEIVE_BATCH;
/// Maximum deliveries of one subscription whose outcome is awaited.
const MAX_WATCHED: usize = 256;
/// How long further suspects wait for an answer from a consumer that reports its failures.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// A simple consumer answers nothing when it fails. If it still polls after this time, it has not
/// crashed, and its suspects never wait again.
const SURVIVAL_TIME: Duration = Duration::from_secs(10);
/// Maximum survivors of one subscription that are remembered.
const MAX_SURVIVORS: usize = 256;

/// The attempt that a suspect is about to get.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextAttempt {
    Last,
    Other,
}

/// What has become of a suspect that a member was given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Open,
    Answered,
    Unanswered,
}

#[derive(Debug, Clone)]
pub(crate) struct Watched {
    pub(crate) client: ClientId,
    pub(crate) queue: QueueId,
    pub(crate) offset: QueueOffset,
    pub(crate) delivered: Instant,
}

/// A subscription's course through the suspects that are due. Its members share it, because a job
/// that runs briefly is a new member each time.
#[derive(Debug, Default)]
pub(crate) struct Course {
    /// How often the responses have doubled since they had one suspect.
    doublings: u32,
    /// Oldest first.
    watched: VecDeque<Watched>,
    answers_in_a_row: usize,
    /// The simple consumers that have outlived a suspect, the earliest first.
    survivors: VecDeque<ClientId>,
    /// So many messages are unanswered that the last attempts are not made alone.
    pub(crate) is_outage: bool,
    /// The last response had suspects, so other messages go next.
    pub(crate) had_suspects: bool,
}

impl Course {
    fn response_size(&self) -> usize {
        1 << self.doublings
    }

    pub(crate) fn allowance(&self) -> Allowance {
        let are_shared = self.is_outage || self.answers_in_a_row >= ANSWERS_FOR_LAST_ATTEMPTS;
        let last = if are_shared { self.response_size() } else { 1 };
        Allowance { last, other: self.response_size() }
    }

    pub(crate) fn is_watching(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Counts the outcomes that are known.
    pub(crate) fn settle(&mut self, progress: impl Fn(&Watched) -> Progress) {
        while let Some(oldest) = self.watched.front() {
            match progress(oldest) {
                Progress::Open => break,
                Progress::Answered => self.answers_in_a_row += 1,
                Progress::Unanswered => {
                    self.answers_in_a_row = 0;
                    self.doublings = 0;
                }
            }
            self.watched.pop_front();
        }
    }

    /// Whether a member must answer before it gets further suspects.
    pub(crate) fn awaits_answer(
        &mut self,
        client: &ClientId,
        progress: impl Fn(&Watched) -> Progress,
        reports_failures: bool,
        now: Instant,
    ) -> bool {
        if self.survivors.contains(client) {
            return false;
        }
        let mut given = self.watched.iter().filter(|watched| watched.client == *client);
        let Some(open) = given.rfind(|watched| progress(watched) == Progress::Open) else {
            return false;
        };
        if reports_failures {
            return now < open.delivered + ANSWER_TIMEOUT;
        }

        let has_survived = now >= open.delivered + SURVIVAL_TIME;
        if has_survived {
            self.add_survivor(client);
        }
        !has_survived
    }

    pub(crate) fn add_survivor(&mut self, client: &ClientId) {
        if self.survivors.contains(client) {
            return;
        }
        if self.survivors.len() == MAX_SURVIVORS {
            self.survivors.pop_front();
        }
        self.survivors.push_back(client.clone());
    }

    /// Notes a response of suspects that was planned with room for `limit` of them.
    pub(crate) fn note_response(&mut self, suspects: impl Iterator<Item = Watched>, limit: usize) {
        self.had_suspects = true;
        if limit == self.response_size() {
            self.doublings += 1;
        }

        self.watched.extend(suspects);
        if let Some(excess @ 1..) = self.watched.len().checked_sub(MAX_WATCHED) {
            self.watched.drain(..excess);
            self.answers_in_a_row = 0;
        }
    }

    /// No suspect is due. The next ones may include another poison message.
    pub(crate) fn start_again(&mut self) {
        self.doublings = 0;
        self.answers_in_a_row = 0;
        self.is_outage = false;
    }
}

/// How many messages a response may have, for each kind of suspect in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Allowance {
    last: usize,
    other: usize,
}

impl Allowance {
    /// `None` if the suspect needs no response of its own.
    fn limit(self, attempt: NextAttempt) -> Option<usize> {
        let limit = match attempt {
            NextAttempt::Last => self.last,
            NextAttempt::Other => self.other,
        };
        (limit < FULL_RESPONSE).then_some(limit)
    }
}

/// Says whether a due message is a suspect.
pub(crate) type Suspicion<'a> = dyn Fn(&State, &DueDelivery) -> Option<NextAttempt> + 'a;

/// The suspects that a plan has left out.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeftOut {
    /// The size of their response.
    pub(crate) limit: usize,
    pub(crate) highest_queue: QueueId,
}

/// Shows a planner either the suspects or the other messages.
pub(crate) struct Sieve<'a> {
    suspicion: &'a Suspicion<'a>,
    allowance: Allowance,
    /// With this, only the suspects that may share a response of this size pass.
    only_suspects: Option<usize>,
    has_met_suspect: Cell<bool>,
    left_out: Cell<Option<LeftOut>>,
}

impl<'a> Sieve<'a> {
    /// Passes all messages but the suspects that need a response of their own.
    pub(crate) fn of_others(suspicion: &'a Suspicion<'a>, allowance: Allowance) -> Self {
        Self {
            suspicion,
            allowance,
            only_suspects: None,
            has_met_suspect: Cell::new(false),
            left_out: Cell::new(None),
        }
    }

    pub(crate) fn into_suspects(self, limit: usize) -> Self {
        Self { only_suspects: Some(limit), ..self }
    }

    pub(crate) fn has_met_suspect(&self) -> bool {
        self.has_met_suspect.get()
    }

    pub(crate) fn left_out(&self) -> Option<LeftOut> {
        self.left_out.get()
    }

    pub(super) fn passes_new_messages(&self) -> bool {
        self.only_suspects.is_none()
    }

    pub(super) fn passes(&self, state: &State, due: &DueDelivery) -> bool {
        let attempt = (self.suspicion)(state, due);
        let limit = attempt.and_then(|attempt| self.allowance.limit(attempt));
        if let Some(size) = self.only_suspects {
            return limit.is_some_and(|limit| limit >= size);
        }

        self.has_met_suspect.set(self.has_met_suspect() || attempt.is_some());
        let Some(limit) = limit else { return true };

        let earlier = self.left_out().unwrap_or(LeftOut { limit, highest_queue: due.queue });
        let limit = earlier.limit.min(limit);
        let highest_queue = earlier.highest_queue.max(due.queue);
        self.left_out.set(Some(LeftOut { limit, highest_queue }));
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client() -> ClientId {
        "worker".parse().unwrap()
    }

    fn give(course: &mut Course, attempt: NextAttempt, delivered: Instant) -> Option<usize> {
        let limit = course.allowance().limit(attempt)?;
        let watched =
            Watched { client: client(), queue: QueueId(0), offset: QueueOffset(0), delivered };
        course.note_response(std::iter::repeat_n(watched, limit), limit);
        Some(limit)
    }

    fn sizes(course: &mut Course, attempt: NextAttempt) -> Vec<usize> {
        (0..7).map_while(|_| give(course, attempt, Instant::now())).collect()
    }

    #[test]
    fn responses_double_until_they_are_full_and_start_again_after_a_silence() {
        let course = &mut Course::default();
        assert_eq!(sizes(course, NextAttempt::Other), [1, 2, 4, 8, 16]);
        assert_eq!(sizes(course, NextAttempt::Last), [1; 7]);

        course.settle(|_| Progress::Unanswered);
        assert_eq!(sizes(course, NextAttempt::Other), [1, 2, 4, 8, 16]);
    }

    #[test]
    fn last_attempts_share_a_response_after_a_run_of_answers_or_in_an_outage() {
        let course = &mut Course::default();
        let mut run = |count: usize, outcome: Progress| {
            for _ in 0..count {
                assert_eq!(give(course, NextAttempt::Last, Instant::now()), Some(1));
                course.settle(|_| outcome);
            }
        };

        run(ANSWERS_FOR_LAST_ATTEMPTS - 1, Progress::Answered);
        run(1, Progress::Unanswered);
        run(ANSWERS_FOR_LAST_ATTEMPTS, Progress::Answered);
        assert_eq!(sizes(course, NextAttempt::Last), [2, 4, 8, 16]);

        course.start_again();
        course.is_outage = true;
        assert_eq!(sizes(course, NextAttempt::Last), [1, 2, 4, 8, 16]);
    }

    #[test]
    fn a_simple_consumer_waits_once_and_a_push_consumer_for_each_answer() {
        for (reports_failures, timeout) in [(false, SURVIVAL_TIME), (true, ANSWER_TIMEOUT)] {
            let start = Instant::now();
            let later = start + timeout;
            let course = &mut Course::default();
            let waits = |course: &mut Course, outcome: Progress, now: Instant| {
                course.awaits_answer(&client(), |_| outcome, reports_failures, now)
            };

            give(course, NextAttempt::Other, start);
            assert!(waits(course, Progress::Open, start));
            assert!(!waits(course, Progress::Answered, start));
            assert!(!waits(course, Progress::Open, later));

            give(course, NextAttempt::Other, later);
            assert_eq!(waits(course, Progress::Open, later), reports_failures);
        }
    }

    #[test]
    fn the_earliest_survivors_are_forgotten() {
        let mut course = Course::default();
        for number in 0..2 * MAX_SURVIVORS {
            course.add_survivor(&format!("c{number}").parse().unwrap());
        }
        assert_eq!(course.survivors.len(), MAX_SURVIVORS);
    }
}
