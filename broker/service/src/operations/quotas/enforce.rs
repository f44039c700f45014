//! Charges sends and deliveries to their quotas.

use std::time::{Duration, Instant};

use proto::{ClientId, Topic};

use super::{QuotaOps, buckets::Load, quota_targets};
use crate::replica::guards::Consumer;
use crate::replica::incidents::{Cause, Incident};
use crate::{machine::QuotaTarget, replica::Error};

/// How long one request of an import waits for its turn. It is half of an admin call's timeout.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(5);
const IMPORT_POLL: Duration = Duration::from_millis(10);

impl QuotaOps {
    /// Fails if a bucket of the consumer is in debt. Deliveries are charged only afterwards.
    pub(crate) fn check_quotas(&self, consumer: Consumer<'_>) -> Result<(), Error> {
        let Consumer { group, topic, client } = consumer;
        let quotas = self.view.quotas_of(quota_targets(group, client));
        let Err(target) = self.buckets.take(&quotas, Load::default(), Instant::now()) else {
            return Ok(());
        };

        let incident = Incident::new(Cause::Quota, topic, client.map(ClientId::as_str));
        self.replica.incidents.note(group, incident, &target);
        Err(Error::QuotaExceeded(target))
    }

    /// Charges for delivered messages with bodies of these lengths.
    pub(crate) fn charge(
        &self,
        targets: impl IntoIterator<Item = QuotaTarget>,
        bodies: impl ExactSizeIterator<Item = usize>,
    ) {
        let quotas = self.view.quotas_of(targets);
        let messages = bodies.len() as u64;
        let load = Load { messages, bytes: bodies.map(|bytes| bytes as u64).sum() };
        self.buckets.charge(&quotas, load, Instant::now());
    }

    /// Charges messages with bodies of these lengths to the quotas of the topic and the client.
    pub(crate) fn charge_send(
        &self,
        client: Option<&ClientId>,
        topic: &Topic,
        bodies: impl ExactSizeIterator<Item = usize>,
    ) -> Result<(), Error> {
        let topic = QuotaTarget::Topic(topic.clone());
        let quotas = match client {
            Some(client) => self.view.quotas_of([topic, QuotaTarget::Client(client.clone())]),
            None => self.view.quotas_of([topic]),
        };
        if quotas.is_empty() {
            return Ok(());
        }
        let messages = bodies.len() as u64;
        let load = Load { messages, bytes: bodies.map(|bytes| bytes as u64).sum() };
        self.buckets.take(&quotas, load, Instant::now()).map_err(Error::QuotaExceeded)
    }

    /// Charges imported messages with bodies of these lengths to what producers leave of the topic's
    /// quota. It waits, because a request that spans broker groups is repeated at all if one refuses.
    pub(crate) async fn charge_import(&self, topic: &Topic, bodies: &[usize]) -> Result<(), Error> {
        let messages = bodies.len() as u64;
        let load = Load { messages, bytes: bodies.iter().map(|bytes| *bytes as u64).sum() };
        let until = Instant::now() + IMPORT_TIMEOUT;

        loop {
            let quotas = self.view.quotas_of([QuotaTarget::Topic(topic.clone())]);
            let now = Instant::now();
            let charged = self.buckets.take_overflow(&quotas, load, now);
            if charged.is_ok() || now >= until {
                return charged.map_err(Error::QuotaExceeded);
            }

            tokio::time::sleep(IMPORT_POLL).await;
        }
    }
}
