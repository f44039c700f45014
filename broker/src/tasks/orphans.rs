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

use crate::{
    Error,
    ops::{Broker, Unheard},
    state::Transaction,
};

/// Maximum transactions per round. The remainder comes first in the next round.
const MOST: usize = 256;
/// Backoff for a topic whose producers are unreachable; they may reconnect soon.
const DEAF_PAUSE: Duration = Duration::from_secs(2);
/// Backoff for a topic without producers, where only age can change anything. A new producer ends
/// it at once.
const NOBODY_PAUSE: Duration = Duration::from_secs(60);
/// Delay before retrying after a failed proposal.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// Sends checks until dropped.
pub(super) async fn run(broker: Arc<Broker>) {
    if Bug::B34.is_sown() && broker.view().next_check(|_| true).is_some() {
        return;
    }
    let mut quiet = Quiet::default();
    loop {
        let alarm = broker.view().check_alarm();
        alarm.arm();
        quiet.end(&broker, Instant::now());
        if let Err(error) = round(&broker, &mut quiet).await {
            debug!(%error, "checks not recorded");
            tokio::time::sleep(FAILURE_PAUSE).await;
            continue;
        }
        let next = broker.view().next_check(|topic| !quiet.is(topic));
        let now = broker.view().now();
        alarm.sleep(earlier(next, quiet.ends(now)), now).await;
    }
}

async fn round(broker: &Broker, quiet: &mut Quiet) -> Result<(), Error> {
    let now = broker.view().now();
    let due = broker.view().checks_due(now, MOST, |topic| !quiet.is(topic));
    let settings = broker.tunables().transactions;
    let given_up = |orphan: &Transaction| {
        orphan.checks >= settings.check_max || now.since(orphan.born) >= settings.max_age
    };
    let (given_up, to_ask): (Vec<_>, Vec<_>) = due.into_iter().partition(given_up);
    if !given_up.is_empty() {
        broker.park(&given_up).await?;
    }
    if !to_ask.is_empty() {
        quiet.begin(broker.ask(to_ask).await?.unheard, Instant::now());
    }
    Ok(())
}

/// Topics whose checks are paused, because no producer can be reached.
#[derive(Debug, Default)]
struct Quiet {
    topics: HashMap<Topic, (Unheard, Instant)>,
}

impl Quiet {
    fn is(&self, topic: &Topic) -> bool {
        self.topics.contains_key(topic)
    }

    fn begin(&mut self, unheard: impl IntoIterator<Item = (Topic, Unheard)>, now: Instant) {
        let until = |why| match why {
            Unheard::Nobody => now + NOBODY_PAUSE,
            Unheard::Deaf => now + DEAF_PAUSE,
        };
        self.topics.extend(unheard.into_iter().map(|(topic, why)| (topic, (why, until(why)))));
    }

    /// Resumes the topics whose pause is over, or whose first producer has appeared.
    fn end(&mut self, broker: &Broker, now: Instant) {
        self.topics.retain(|topic, (why, until)| {
            let appeared = *why == Unheard::Nobody && !broker.producers(topic).is_empty();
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
