//! The leader task that sends transaction checks when they are due.
//!
//! It sleeps until the next check is due. If no producer is connected, nothing is recorded, and the
//! task tries again when one appears.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use commitlog::Bug;
use proto::{Timestamp, Topic};
use tracing::debug;

use super::{ops::check::CheckFailure, state::view::Transaction};
use crate::{Error, engine::Broker};

/// Maximum transactions per round. The remainder comes first in the next round.
const MAX_PER_ROUND: usize = 256;
/// Backoff for a topic whose producers are unreachable; they may reconnect soon.
const UNREACHABLE_BACKOFF: Duration = Duration::from_secs(2);
/// Backoff for a topic without producers, where only age can change anything. A new producer ends
/// it at once.
const NO_PRODUCER_BACKOFF: Duration = Duration::from_secs(60);
/// Delay before retrying after a failed proposal.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// Sends checks until dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    if Bug::B34.is_injected() && broker.view().next_check(|_| true).is_some() {
        return;
    }
    let mut paused = PausedTopics::default();
    loop {
        let alarm = broker.view().check_alarm();
        alarm.arm();
        paused.end(&broker, Instant::now());
        if let Err(error) = round(&broker, &mut paused).await {
            debug!(%error, "checks not recorded");
            tokio::time::sleep(FAILURE_PAUSE).await;
            continue;
        }
        let next = broker.view().next_check(|topic| !paused.is(topic));
        let now = broker.view().now();
        alarm.sleep(earlier(next, paused.ends(now)), now).await;
    }
}

async fn round(broker: &Broker, paused: &mut PausedTopics) -> Result<(), Error> {
    let now = broker.view().now();
    let due = broker.view().checks_due(now, MAX_PER_ROUND, |topic| !paused.is(topic));
    let settings = broker.tunables().transactions;
    let given_up = |orphan: &Transaction| {
        orphan.checks >= settings.check_max || now.since(orphan.born) >= settings.max_age
    };
    let (given_up, to_ask): (Vec<_>, Vec<_>) = due.into_iter().partition(given_up);
    if !given_up.is_empty() {
        broker.park(&given_up).await?;
    }
    if !to_ask.is_empty() {
        paused.begin(broker.check_transactions(to_ask).await?.unheard, Instant::now());
    }
    Ok(())
}

/// Topics whose checks are paused, because no producer can be reached.
#[derive(Debug, Default)]
struct PausedTopics {
    topics: HashMap<Topic, (CheckFailure, Instant)>,
}

impl PausedTopics {
    fn is(&self, topic: &Topic) -> bool {
        self.topics.contains_key(topic)
    }

    fn begin(&mut self, unheard: impl IntoIterator<Item = (Topic, CheckFailure)>, now: Instant) {
        let until = |why| match why {
            CheckFailure::Nobody => now + NO_PRODUCER_BACKOFF,
            CheckFailure::Deaf => now + UNREACHABLE_BACKOFF,
        };
        self.topics.extend(unheard.into_iter().map(|(topic, why)| (topic, (why, until(why)))));
    }

    /// Resumes the topics whose pause is over, or whose first producer has appeared.
    fn end(&mut self, broker: &Broker, now: Instant) {
        self.topics.retain(|topic, (why, until)| {
            let appeared = *why == CheckFailure::Nobody && !broker.producers(topic).is_empty();
            now < *until && !appeared
        });
    }

    /// The log time at which the first pause ends, given the current log time `now`.
    fn ends(&self, now: Timestamp) -> Option<Timestamp> {
        let first = self.topics.values().map(|(_, until)| *until).min()?;
        Some(now.plus(first.saturating_duration_since(Instant::now())))
    }
}

fn earlier(one: Option<Timestamp>, other: Option<Timestamp>) -> Option<Timestamp> {
    one.into_iter().chain(other).min()
}
