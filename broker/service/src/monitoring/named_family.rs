//! A metric family whose series can be removed by their labels. The library's `Family`
//! cannot list its label sets.

use std::collections::HashMap;
use std::fmt;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::RwLock;
use prometheus_client::encoding::{EncodeLabelSet, EncodeMetric, MetricEncoder};
use prometheus_client::metrics::{MetricType, TypedMetric};
use proto::{ConsumerGroup, Topic};

/// Decides by its names whether a series stays.
pub(crate) type Keep<'a> = dyn FnMut(&Topic, Option<&ConsumerGroup>) -> bool + 'a;

/// A label set that names a topic, and perhaps a consumer group.
pub(crate) trait Named: Clone + Eq + Hash {
    fn names(&self) -> (&Topic, Option<&ConsumerGroup>);
}

/// Clones share their series.
#[derive(Debug, Clone)]
pub(crate) struct NamedFamily<L, M> {
    series: Arc<RwLock<HashMap<L, M>>>,
    create: fn() -> M,
}

impl<L: Clone + Eq + Hash, M: Clone + Default> Default for NamedFamily<L, M> {
    fn default() -> Self {
        Self::new(M::default)
    }
}

impl<L: Clone + Eq + Hash, M: Clone> NamedFamily<L, M> {
    pub(crate) fn new(create: fn() -> M) -> Self {
        Self { series: Arc::default(), create }
    }

    pub(super) fn get_or_create(&self, labels: &L) -> M {
        if let Some(metric) = self.series.read().get(labels) {
            return metric.clone();
        }
        let mut series = self.series.write();
        series.entry(labels.clone()).or_insert_with(self.create).clone()
    }

    /// `is_gone` runs without the lock, so it may read the state.
    pub(super) fn remove_if(&self, is_gone: impl Fn(&L) -> bool) {
        let all = Vec::from_iter(self.series.read().keys().cloned());
        for labels in all.iter().filter(|labels| is_gone(labels)) {
            self.series.write().remove(labels);
        }
    }
}

impl<L: Named, M: Clone> NamedFamily<L, M> {
    pub(crate) fn retain(&self, keep: &mut Keep<'_>) {
        self.series.write().retain(|labels, _| {
            let (topic, group) = labels.names();
            keep(topic, group)
        });
    }
}

impl<L: Clone + EncodeLabelSet, M: Clone + EncodeMetric + TypedMetric> EncodeMetric
    for NamedFamily<L, M>
{
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        // Copied, so that no request waits for the encoding.
        let series = self.series.read().clone();
        series.iter().try_for_each(|(labels, metric)| metric.encode(encoder.encode_family(labels)?))
    }

    fn metric_type(&self) -> MetricType {
        M::TYPE
    }

    fn is_empty(&self) -> bool {
        self.series.read().is_empty()
    }
}
