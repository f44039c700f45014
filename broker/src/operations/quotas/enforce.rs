//! Charges sends and deliveries to their quotas.

use std::time::Instant;

use proto::{ClientId, Topic};

use super::{QuotaOps, buckets::Load};
use crate::{machine::QuotaTarget, replica::Error};

impl QuotaOps {
    /// Fails if a target's bucket is in debt. Deliveries are charged only afterwards.
    pub(crate) fn check_quotas(
        &self,
        targets: impl IntoIterator<Item = QuotaTarget>,
    ) -> Result<(), Error> {
        let quotas = self.view.quotas_of(targets);
        self.buckets.take(&quotas, Load::default(), Instant::now()).map_err(Error::QuotaExceeded)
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
}
