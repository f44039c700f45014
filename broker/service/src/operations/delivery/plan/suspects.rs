//! Keeps a message that crashes its consumer from using up the attempts of its neighbours.
//!
//! A *suspect* is a message whose second or later attempt has ended without an answer. Suspects come
//! in responses of their own. A member gets one, then two, then four, and so on until its responses
//! are full again, so that a recovery from an outage costs only a few more calls. A last attempt is
//! made alone. See decision 63. Uses no clock and no lock.

use std::cell::Cell;
use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use proto::{ClientId, QueueId, QueueOffset, limits};

use crate::machine::{DueDelivery, State};

/// One attempt without an answer is no evidence: every killed consumer leaves many of them.
pub(crate) const SUSPECT_FROM_ATTEMPT: u32 = 2;
/// Once a member may get this many suspects at a time, they are treated like other messages.
const FULL_RESPONSE: usize = limits::RECEIVE_BATCH;
/// Last attempts share responses once a member has answered this many suspects in a row.
const ANSWERS_FOR_LAST_ATTEMPTS: usize = 64;
/// Maximum deliveries of one member whose outcome is awaited.
const MAX_WATCHED: usize = 1024;
/// Maximum members of one subscription that are remembered. The longest idle one is evicted.
const MAX_MEMBERS: usize = 256;
const MEMBER_TIMEOUT: Duration = Duration::from_mins(10);
/// How long further suspects wait for an answer from a consumer that reports its failures.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// A simple consumer answers nothing when it fails. If it still polls after this time, it has not
/// crashed, and its suspects never wait again.
const SURVIVAL_TIME: Duration = Duration::from_secs(1);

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

#[derive(Debug, Clone, Copy)]
pub(crate) struct Watched {
    pub(crate) queue: QueueId,
    pub(crate) offset: QueueOffset,
    pub(crate) delivered: Instant,
}

/// A member's course through the suspects that are due.
#[derive(Debug)]
pub(crate) struct Member {
    /// How many suspects its next response may have.
    response_size: usize,
    /// Oldest first.
    watched: VecDeque<Watched>,
    answers_in_a_row: usize,
    has_survived: bool,
    /// Its last response had suspects, so other messages go next.
    pub(crate) had_suspects: bool,
    last_call: Instant,
}

impl Member {
    fn new(now: Instant) -> Self {
        Self {
            response_size: 1,
            watched: VecDeque::new(),
            answers_in_a_row: 0,
            has_survived: false,
            had_suspects: false,
            last_call: now,
        }
    }

    pub(crate) fn allowance(&self) -> Allowance {
        let is_proven = self.answers_in_a_row >= ANSWERS_FOR_LAST_ATTEMPTS;
        let last = if is_proven { self.response_size } else { 1 };
        Allowance { last, other: self.response_size }
    }

    /// Counts the outcomes that are known. Returns whether the member must answer before it gets
    /// further suspects.
    pub(crate) fn settle(
        &mut self,
        progress: impl Fn(&Watched) -> Progress,
        reports_failures: bool,
        now: Instant,
    ) -> bool {
        self.last_call = now;
        while let Some(oldest) = self.watched.front() {
            match progress(oldest) {
                Progress::Open => break,
                Progress::Answered => self.answers_in_a_row += 1,
                Progress::Unanswered => self.answers_in_a_row = 0,
            }
            self.watched.pop_front();
        }

        if reports_failures {
            let newest_first = self.watched.iter().rev();
            let mut recent =
                newest_first.take_while(|watched| now < watched.delivered + ANSWER_TIMEOUT);
            return recent.any(|watched| progress(watched) == Progress::Open);
        }

        let Some(open) = self.watched.front() else { return false };
        self.has_survived |= now >= open.delivered + SURVIVAL_TIME;
        !self.has_survived
    }

    /// Notes a response of suspects that was planned with room for `limit` of them.
    pub(crate) fn was_given(&mut self, suspects: impl Iterator<Item = Watched>, limit: usize) {
        self.had_suspects = true;
        if limit == self.response_size {
            self.response_size *= 2;
        }

        self.watched.extend(suspects);
        if let Some(excess @ 1..) = self.watched.len().checked_sub(MAX_WATCHED) {
            self.watched.drain(..excess);
            self.answers_in_a_row = 0;
        }
    }

    /// No suspect is due. The next ones may include another poison message.
    pub(crate) fn start_again(&mut self) {
        self.response_size = 1;
        self.answers_in_a_row = 0;
    }
}

/// The members of one subscription that have been given suspects.
#[derive(Debug, Default)]
pub(crate) struct Members(HashMap<ClientId, Member>);

impl Members {
    pub(crate) fn get_mut(&mut self, client: &ClientId) -> Option<&mut Member> {
        self.0.get_mut(client)
    }

    pub(crate) fn get_or_add(&mut self, client: &ClientId, now: Instant) -> &mut Member {
        if !self.0.contains_key(client) {
            self.make_room(now);
        }
        self.0.entry(client.clone()).or_insert_with(|| Member::new(now))
    }

    fn make_room(&mut self, now: Instant) {
        self.0.retain(|_, member| now < member.last_call + MEMBER_TIMEOUT);
        if self.0.len() >= MAX_MEMBERS {
            let oldest_call = self.0.values().map(|member| member.last_call).min();
            self.0.retain(|_, member| Some(member.last_call) > oldest_call);
        }
    }
}

/// How many messages a member's response may have, for each kind of suspect in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Allowance {
    last: usize,
    other: usize,
}

impl Allowance {
    /// A member that has not been given a suspect yet has this.
    pub(crate) const FIRST: Self = Self { last: 1, other: 1 };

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
    /// How many due messages the planners have asked for.
    searched: Cell<usize>,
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
            searched: Cell::new(0),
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

    /// How many due messages to search for. A small response of suspects must reach those that the
    /// plan of the other messages has left out.
    pub(super) fn search_size(&self, asked: usize) -> usize {
        self.searched.set(self.searched.get().max(asked));
        self.searched.get()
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

    fn give(member: &mut Member, attempt: NextAttempt, now: Instant) -> Option<usize> {
        let limit = member.allowance().limit(attempt)?;
        let watched = Watched { queue: QueueId(0), offset: QueueOffset(0), delivered: now };
        member.was_given(std::iter::repeat_n(watched, limit), limit);
        Some(limit)
    }

    #[test]
    fn responses_double_until_they_are_full_and_start_again_with_one() {
        let now = Instant::now();
        let mut member = Member::new(now);

        let sizes: Vec<_> =
            (0..9).map_while(|_| give(&mut member, NextAttempt::Other, now)).collect();
        assert_eq!(sizes, [1, 2, 4, 8, 16]);
        assert_eq!(give(&mut member, NextAttempt::Last, now), Some(1));

        member.start_again();
        assert_eq!(member.allowance(), Allowance::FIRST);
    }

    #[test]
    fn last_attempts_share_a_response_only_after_a_run_of_answers() {
        let now = Instant::now();
        let mut member = Member::new(now);
        let mut run = |count: usize, outcome: Progress| {
            for _ in 0..count {
                assert_eq!(give(&mut member, NextAttempt::Last, now), Some(1));
                member.settle(|_| outcome, false, now);
            }
        };

        run(ANSWERS_FOR_LAST_ATTEMPTS - 1, Progress::Answered);
        run(2 * ANSWERS_FOR_LAST_ATTEMPTS, Progress::Unanswered);
        run(ANSWERS_FOR_LAST_ATTEMPTS, Progress::Answered);
        assert_eq!(give(&mut member, NextAttempt::Last, now), Some(2));
    }

    #[test]
    fn a_simple_consumer_waits_once_and_a_push_consumer_for_each_answer() {
        for (reports_failures, timeout) in [(false, SURVIVAL_TIME), (true, ANSWER_TIMEOUT)] {
            let start = Instant::now();
            let later = start + timeout;
            let mut member = Member::new(start);

            give(&mut member, NextAttempt::Other, start);
            assert!(member.settle(|_| Progress::Open, reports_failures, start));
            assert!(!member.settle(|_| Progress::Open, reports_failures, later));

            give(&mut member, NextAttempt::Other, later);
            assert_eq!(
                member.settle(|_| Progress::Open, reports_failures, later),
                reports_failures
            );
            assert!(!member.settle(|_| Progress::Answered, reports_failures, later));
        }
    }

    #[test]
    fn members_that_come_and_go_are_forgotten() {
        let start = Instant::now();
        let mut members = Members::default();
        for number in 0..2 * MAX_MEMBERS {
            let now = start + Duration::from_millis(number as u64);
            members.get_or_add(&format!("c{number}").parse().unwrap(), now);
        }
        assert_eq!(members.0.len(), MAX_MEMBERS);

        members.get_or_add(&"late".parse().unwrap(), start + 2 * MEMBER_TIMEOUT);
        assert_eq!(members.0.len(), 1);
    }
}
