//! Charges sends and deliveries to their quotas.

use std::time::{Duration, Instant};

use proto::{ClientId, ConsumerGroup, Topic};

use super::QuotaOps;
use super::buckets::Load;
use crate::machine::{Quota, QuotaTarget};
use crate::replica::Error;
use crate::replica::guards::Consumer;
use crate::replica::incidents::{Cause, Incident};

/// A send is refused once its quota is this far in debt. Up to that it is only delayed.
const MAX_BURST: Duration = Duration::from_secs(10);
/// A pull or a receive call waits at most this long for its quota.
const MAX_READ_DELAY: Duration = Duration::from_secs(2);
/// How long one request of an import waits for its turn. It is half of an admin call's timeout.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(5);
const IMPORT_POLL: Duration = Duration::from_millis(10);

impl QuotaOps {
    pub(crate) fn of_consumer(
        &self,
        group: &ConsumerGroup,
        client: Option<&ClientId>,
    ) -> Vec<(QuotaTarget, Quota)> {
        self.applicable(|| QuotaTarget::Group(group.clone()), client)
    }

    /// Waits while a bucket of the consumer is in debt, if that ends well before the deadline.
    pub(crate) async fn await_quotas(&self, consumer: Consumer<'_>, deadline: Instant) {
        let quotas = self.of_consumer(consumer.group, consumer.client);
        if quotas.is_empty() {
            return;
        }

        let began = Instant::now();
        let until = began + MAX_READ_DELAY.min(deadline.saturating_duration_since(began) / 2);
        while let Some(debt) = self.deliveries.debt(&quotas, Load::default(), Instant::now()) {
            // A bucket must hold a part of a token, so it is not enough that the debt is paid.
            let paid_at = Instant::now() + debt.time + Duration::from_millis(1);
            if paid_at > until {
                return;
            }
            self.note_slowed(consumer, &debt.target);
            tokio::time::sleep_until(paid_at.into()).await;
        }
    }

    /// Fails if a bucket of the consumer is in debt. Deliveries are charged only afterwards.
    pub(crate) fn check_quotas(&self, consumer: Consumer<'_>) -> Result<(), Error> {
        let quotas = self.of_consumer(consumer.group, consumer.client);
        let Some(debt) = self.deliveries.debt(&quotas, Load::default(), Instant::now()) else {
            return Ok(());
        };

        self.note_slowed(consumer, &debt.target);
        Err(Error::QuotaExceeded(debt.target))
    }

    fn note_slowed(&self, Consumer { group, topic, client }: Consumer<'_>, target: &QuotaTarget) {
        let incident = Incident::new(Cause::Quota, topic, client.map(ClientId::as_str));
        self.replica.incidents.note(group, incident, target);
    }

    /// Charges for delivered messages, and counts them for their user.
    pub(crate) fn charge_delivery(&self, consumer: Consumer<'_>, load: Load) {
        let Consumer { group, client, .. } = consumer;
        self.deliveries.charge(&self.of_consumer(group, client), load, Instant::now());

        if let Some(user) = client.and_then(|client| self.user_of(client.as_str())) {
            self.replica.metrics.users.delivered(user, load.bytes);
        }
    }

    /// Whether the quotas would delay the last of so many sends.
    pub(crate) fn would_delay(
        &self,
        client: Option<&ClientId>,
        topic: &Topic,
        sends: usize,
    ) -> bool {
        let quotas = self.applicable(|| QuotaTarget::Topic(topic.clone()), client);
        let earlier = Load { messages: (sends as u64).saturating_sub(1), bytes: 0 };
        self.sends.debt(&quotas, earlier, Instant::now()).is_some()
    }

    /// Charges a send to the quotas of the topic, the client and its user. Returns how long it should
    /// wait for the earlier ones to be paid. Without `may_burst`, a send that should wait is refused.
    pub(crate) fn charge_send(
        &self,
        client: Option<&ClientId>,
        topic: &Topic,
        load: Load,
        may_burst: impl FnOnce() -> bool,
    ) -> Result<Duration, Error> {
        let quotas = self.applicable(|| QuotaTarget::Topic(topic.clone()), client);
        if quotas.is_empty() {
            return Ok(Duration::ZERO);
        }

        let max_debt = if may_burst() { MAX_BURST } else { Duration::ZERO };
        self.sends.take(&quotas, load, max_debt, Instant::now()).map_err(Error::QuotaExceeded)
    }

    /// Charges imported messages with bodies of these lengths to what producers leave of the topic's
    /// quota. It waits, because a request that spans broker groups is repeated at all if one refuses.
    pub(crate) async fn charge_import(&self, topic: &Topic, bodies: &[usize]) -> Result<(), Error> {
        let load = Load::of(bodies.iter().copied());
        let until = Instant::now() + IMPORT_TIMEOUT;

        loop {
            let quotas = self.view.quotas_of([QuotaTarget::Topic(topic.clone())]);
            let now = Instant::now();
            let charged = self.sends.take_overflow(&quotas, load, now);
            if charged.is_ok() || now >= until {
                return charged.map_err(Error::QuotaExceeded);
            }

            tokio::time::sleep(IMPORT_POLL).await;
        }
    }
}
