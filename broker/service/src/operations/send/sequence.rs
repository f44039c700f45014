//! The steps that every send takes after its protocol has decoded it.

use std::pin::Pin;
use std::time::{Duration, Instant};

use futures::future::maybe_done;
use futures::poll;
use gateway_core::capacity::Lease;
use prometheus_client::metrics::counter::Counter;

use super::SendOps;
use super::command::{Draft, add_to_drafts};
use super::submission::{Receipt, Receipts, Source, Submission};
use crate::replica::{Bound, Error};

/// Sends that wait for their quotas keep their share of `limits.send_bytes`. They are refused instead
/// once one part in this many is taken, so that they leave room for other tenants.
const DELAYED_SHARE: usize = 4;

/// Whether the sequence may wait before it proposes: for keys of other broker groups, or for a quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiting {
    Allowed {
        quota_delay: Duration,
    },
    /// The first poll fixes the order in the log. A send that would have to wait for a key is refused.
    Never,
}

impl SendOps {
    pub(super) async fn store_one(
        &self,
        submission: Submission<'_>,
        deadline: Instant,
    ) -> Receipts {
        // The last third of the time is for the commit.
        let quota_delay = deadline.saturating_duration_since(Instant::now()) * 2 / 3;
        let waiting = Waiting::Allowed { quota_delay };

        let mut results = self.store(vec![Ok(submission)], waiting, deadline).await;
        results.pop().expect("one result for each submission")
    }

    /// Stores independent submissions in their order, and returns one result for each.
    pub(super) async fn store(
        &self,
        mut submissions: Vec<Result<Submission<'_>, Error>>,
        waiting: Waiting,
        deadline: Instant,
    ) -> Vec<Receipts> {
        // 1. Limits. The leases last until the messages are stored.
        let mut leases = Vec::with_capacity(submissions.len());
        check_each(&mut submissions, |submission| {
            leases.push(self.admit(submission)?);
            Ok(())
        });

        // 2. Keys.
        check_each(&mut submissions, |submission| self.add_keys(submission));
        let asks =
            waiting != Waiting::Never && submissions.iter().flatten().any(Submission::must_ask);
        let _claims = if asks {
            Box::pin(self.ask_other_groups(&mut submissions, deadline)).await
        } else {
            Vec::new()
        };
        check_each(&mut submissions, |submission| self.match_delays(submission));
        check_each(&mut submissions, |submission| self.check_other_groups(submission));

        // 3. Quota. It follows the keys, so that a send which is redirected is charged once.
        let delay = self.charge_quotas(&mut submissions);
        if let Waiting::Allowed { quota_delay } = waiting
            && !delay.min(quota_delay).is_zero()
        {
            // The rest of the debt stays, and delays later sends.
            tokio::time::sleep(delay.min(quota_delay)).await;
        }

        // 4. Commands. They take the messages, so the traces and the metrics read them first.
        let traced = self.begin_traces(&submissions);
        let by_users = self.bytes_by_users(&submissions);
        let mut drafts = Vec::with_capacity(1);
        let mut message_counts = Vec::with_capacity(submissions.len());
        for submission in submissions {
            message_counts.push(submission.map(|submission| {
                let count = submission.messages.len();
                add_to_drafts(&mut drafts, submission);
                count
            }));
        }

        // 5. The log.
        let mut stored = self.propose_in_order(drafts, deadline).await.into_iter();
        let results: Vec<_> =
            message_counts.into_iter().map(|count| take_receipts(&mut stored, count?)).collect();

        // 6. Traces and metrics.
        self.end_traces(traced, &results);
        for (index, counter, bytes) in by_users {
            counter.inc_by(if results[index].is_ok() { bytes } else { 0 });
        }
        results
    }

    /// Charges the quotas, and returns the longest time that one of the sends should wait.
    fn charge_quotas(&self, submissions: &mut [Result<Submission<'_>, Error>]) -> Duration {
        let may_burst = || self.send_budget.used() <= self.send_budget.bound() / DELAYED_SHARE;

        let mut delay = Duration::ZERO;
        check_each(submissions, |submission| {
            // An import has waited for its share already.
            if submission.source != Source::Import {
                let client = submission.client.as_ref();
                let topic = &submission.target.topic;
                delay = delay.max(self.quotas.charge_send(
                    client,
                    topic,
                    submission.load(),
                    may_burst,
                )?);
            }
            Ok(())
        });
        delay
    }

    /// The index, the counter and the bytes of each submission that has a user.
    fn bytes_by_users(
        &self,
        submissions: &[Result<Submission<'_>, Error>],
    ) -> Vec<(usize, Counter, u64)> {
        let of_user = |(index, submission): (usize, &Result<Submission<'_>, Error>)| {
            let submission = submission.as_ref().ok()?;
            let user = self.quotas.user_of(submission.client.as_ref()?.as_str())?;
            Some((index, self.replica.metrics.users.sent(user), submission.load().bytes))
        };
        submissions.iter().enumerate().filter_map(of_user).collect()
    }

    /// Admits a send if the log and `limits.send_bytes` have room.
    fn admit(&self, submission: &Submission<'_>) -> Result<Lease, Error> {
        self.replica.check_space(&submission.target.topic)?;

        let bytes = submission.messages.iter().map(|incoming| incoming.message.bytes.len()).sum();
        self.send_budget.take(bytes).ok_or(Error::Overloaded(Bound::SendBytes))
    }

    /// Returns one result for each message.
    async fn propose_in_order(
        &self,
        mut drafts: Vec<Draft<'_>>,
        deadline: Instant,
    ) -> Vec<Result<Receipt, Error>> {
        // A gRPC send arrives on its own, and the batcher counts it apart from rounds.
        if matches!(&drafts[..], [only] if !only.source.is_classic()) {
            return self.propose(drafts.remove(0), deadline).await;
        }
        if drafts.is_empty() {
            return Vec::new();
        }

        let mut results = Vec::with_capacity(drafts.iter().map(|draft| draft.messages.len()).sum());
        let mut proposals = Vec::with_capacity(drafts.len());
        for draft in drafts {
            proposals.push(maybe_done(Box::pin(self.propose(draft, deadline))));
        }

        // A proposal takes its place in its first poll. `join_all` may yield before it has polled all.
        let first_polls = async {
            for proposal in &mut proposals {
                _ = poll!(proposal);
            }
        };
        self.replica.group.together(first_polls).await;

        for mut proposal in proposals {
            (&mut proposal).await;
            results.extend(Pin::new(&mut proposal).take_output().expect("it is done"));
        }
        results
    }
}

/// Runs one step for the submissions that have not failed yet.
fn check_each<'a>(
    submissions: &mut [Result<Submission<'a>, Error>],
    mut step: impl FnMut(&mut Submission<'a>) -> Result<(), Error>,
) {
    for slot in submissions {
        if let Ok(submission) = slot
            && let Err(error) = step(submission)
        {
            *slot = Err(error);
        }
    }
}

/// Takes `count` results, even if an early one is an error.
fn take_receipts(
    stored: &mut impl Iterator<Item = Result<Receipt, Error>>,
    count: usize,
) -> Receipts {
    let mut receipts = Vec::with_capacity(count);
    let mut first_error = None;
    for result in stored.take(count) {
        match result {
            Ok(receipt) => receipts.push(receipt),
            Err(error) => _ = first_error.get_or_insert(error),
        }
    }

    first_error.map_or(Ok(receipts), Err)
}
