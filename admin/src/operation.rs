//! Plans and applies an operation. Each call works for a few seconds, and this adds up their outcomes.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};

use proto::{
    admin::{
        ApplyOperationRequest, Error, MessageCount, OperationCursor, Outcome, PlanOperationRequest,
        QueueReset, message_count, operation::Kind,
    },
    operation::add_count,
};

use crate::Client;

type Cursors = HashMap<String, OperationCursor>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// A plan that will not be applied, and so needs fewer permissions.
    DryRun,
    Plan,
    Apply,
}

/// The plan of an operation, or its outcome, in each of its broker groups.
///
/// The functions that return one fail only if no broker group has done anything. Otherwise see
/// [`Summary::error`]. They make no further call after their `time_limit`.
#[derive(Debug, Clone)]
pub struct Summary {
    pub operation: Kind,
    mode: Mode,
    outcomes: BTreeMap<String, Outcome>,
}

impl Summary {
    /// A plan for a user who may only look.
    pub async fn dry_run(
        client: &impl Client,
        operation: Kind,
        time_limit: Duration,
    ) -> Result<Self, Error> {
        Self::new(operation, Mode::DryRun).run(client, Cursors::new(), time_limit, &|_| ()).await
    }

    /// A plan that is refused if the operation would be, also for want of a permission.
    pub async fn plan(
        client: &impl Client,
        operation: Kind,
        time_limit: Duration,
    ) -> Result<Self, Error> {
        Self::new(operation, Mode::Plan).run(client, Cursors::new(), time_limit, &|_| ()).await
    }

    /// Applies an operation whose plan nobody wants to see. `progress` gets the sums after each call.
    pub async fn apply(
        client: &impl Client,
        operation: Kind,
        time_limit: Duration,
        progress: &(dyn Fn(&Self) + Sync),
    ) -> Result<Self, Error> {
        Self::new(operation, Mode::Apply).run(client, Cursors::new(), time_limit, progress).await
    }

    /// Applies this plan. A broker group that it could not count is left alone, even if it is back.
    pub async fn confirm(
        mut self,
        client: &impl Client,
        time_limit: Duration,
        progress: &(dyn Fn(&Self) + Sync),
    ) -> Result<Self, Error> {
        let planned = self.outcomes.extract_if(.., |_, outcome| outcome.error.is_none());
        let starts: Cursors =
            planned.map(|(name, outcome)| (name, outcome.start.unwrap_or_default())).collect();

        self.mode = Mode::Apply;
        for left_out in self.outcomes.values_mut() {
            let broker_name = left_out.broker_name.clone();
            *left_out = Outcome { broker_name, error: left_out.error.take(), ..Default::default() };
        }

        if starts.is_empty() {
            return self.unless_all_failed();
        }
        self.run(client, starts, time_limit, progress).await
    }

    fn new(operation: Kind, mode: Mode) -> Self {
        Self { operation, mode, outcomes: BTreeMap::new() }
    }

    async fn run(
        mut self,
        client: &impl Client,
        mut resume: Cursors,
        time_limit: Duration,
        progress: &(dyn Fn(&Self) + Sync),
    ) -> Result<Self, Error> {
        let began = Instant::now();
        loop {
            match self.call(client, resume.clone()).await {
                Ok(page) => page.into_iter().for_each(|outcome| self.add(outcome)),
                Err(error) if self.outcomes.is_empty() => return Err(error),
                Err(error) => {
                    for broker_name in resume.into_keys() {
                        let error = Some(error.clone());
                        self.add(Outcome { broker_name, error, ..Default::default() });
                    }
                }
            }
            progress(&self);

            let next = |one: &Outcome| Some((one.broker_name.clone(), one.next.clone()?));
            resume = self.outcomes().filter_map(next).collect();
            if resume.is_empty() || began.elapsed() >= time_limit {
                return self.unless_all_failed();
            }
        }
    }

    async fn call(&self, client: &impl Client, resume: Cursors) -> Result<Vec<Outcome>, Error> {
        let operation = Some(self.operation.clone().into());
        let (error, mut outcomes) = if self.mode == Mode::Apply {
            let response = client.send(ApplyOperationRequest { operation, resume }).await?;
            (response.error, response.outcomes)
        } else {
            let is_dry_run = self.mode == Mode::DryRun;
            let response =
                client.send(PlanOperationRequest { operation, resume, is_dry_run }).await;
            let response = response.map_err(Error::of_read)?;
            (response.error, response.outcomes)
        };

        // After an attempt at another access point, the client knows a failure's fate better.
        for failure in error.iter().flat_map(|error| &error.failures) {
            if let Some(outcome) =
                outcomes.iter_mut().find(|one| one.broker_name == failure.broker_name)
            {
                outcome.error = Some(Error::new(failure.fate(), failure.cause(), &failure.message));
            }
        }
        error.filter(|_| outcomes.is_empty()).map_or(Ok(outcomes), Err)
    }

    fn add(&mut self, page: Outcome) {
        let Some(sum) = self.outcomes.get_mut(&page.broker_name) else {
            self.outcomes.insert(page.broker_name.clone(), page);
            return;
        };

        page.effects.into_iter().for_each(|item| add_count(&mut sum.effects, item));
        page.staying.into_iter().for_each(|item| add_count(&mut sum.staying, item));
        sum.is_incomplete |= page.is_incomplete;
        sum.error = page.error;
        sum.next = page.next;
    }

    fn unless_all_failed(self) -> Result<Self, Error> {
        let has_failed = |outcome: &Outcome| outcome.error.is_some() && outcome.effects.is_empty();
        match self.error() {
            Some(error) if self.outcomes().all(has_failed) => Err(error),
            Some(_) | None => Ok(self),
        }
    }

    pub fn is_plan(&self) -> bool {
        self.mode != Mode::Apply
    }

    /// By broker group.
    pub fn outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.values()
    }

    /// The broker groups in which it changes something, and has not failed.
    pub fn brokers(&self) -> Vec<String> {
        let changed = self.outcomes().filter(|one| one.error.is_none() && !one.is_absent);
        changed.map(|one| one.broker_name.clone()).collect()
    }

    /// The failures of single broker groups. One that has failed half way is also in `done_on`.
    pub fn error(&self) -> Option<Error> {
        let failed =
            self.outcomes().filter_map(|one| Some((&*one.broker_name, one.error.as_ref()?)));
        let has_changed = |one: &&Outcome| {
            !self.is_plan() && (!one.effects.is_empty() || (one.error.is_none() && !one.is_absent))
        };
        let done_on = self.outcomes().filter(has_changed).map(|one| one.broker_name.clone());
        Error::of_brokers(failed, done_on.collect())
    }

    /// Every broker group has responded, and none has anything to change.
    pub fn is_absent(&self) -> bool {
        self.outcomes().all(|outcome| outcome.is_absent)
    }

    /// The time limit has ended it, or has ended a count.
    pub fn is_incomplete(&self) -> bool {
        self.is_unfinished() || self.outcomes().any(|outcome| outcome.is_incomplete)
    }

    /// The time limit has ended it.
    pub fn is_unfinished(&self) -> bool {
        self.outcomes().any(|outcome| outcome.next.is_some())
    }

    /// The sums of [`Outcome::effects`]. The stored messages come first, as the others are among them.
    pub fn effects(&self) -> Vec<MessageCount> {
        let mut sums = sum(self.outcomes().flat_map(|outcome| &outcome.effects));
        sums.sort_by_key(|item| item.kind() != message_count::Kind::Stored);
        sums
    }

    /// The sums of [`Outcome::staying`].
    pub fn staying(&self) -> Vec<MessageCount> {
        sum(self.outcomes().flat_map(|outcome| &outcome.staying))
    }

    /// The effects of one kind on `group`, which is empty for a kind that concerns all.
    pub fn count(&self, kind: message_count::Kind, group: &str) -> u64 {
        let effects = self.outcomes().flat_map(|outcome| &outcome.effects);
        effects
            .filter(|item| item.kind() == kind && item.group == group)
            .map(|item| item.count)
            .sum()
    }

    pub fn queues(&self) -> impl Iterator<Item = &QueueReset> {
        self.outcomes().flat_map(|outcome| &outcome.queues)
    }
}

fn sum<'a>(items: impl Iterator<Item = &'a MessageCount>) -> Vec<MessageCount> {
    let mut sums = Vec::new();
    items.for_each(|item| add_count(&mut sums, item.clone()));
    sums
}
