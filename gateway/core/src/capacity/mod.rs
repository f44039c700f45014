//! The limits on what clients can make a node hold: requests, responses and long polls.
//! docs/operations/limits.md has the rules.

pub mod account;
mod budget;
mod polls;
pub mod shares;

use std::{fmt, sync::Arc};

use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder},
    metrics::MetricType,
    registry::Registry,
};
use proto::remoting::FRAME_BYTES;

use self::account::{Account, Accounts};
pub use self::{
    budget::{Budget, Lease},
    polls::{PollKind, PollShare, PollShares},
};

/// The budgets of one node, which its access point and its broker share.
#[derive(Debug)]
pub struct Capacity {
    pub(crate) requests: Arc<Budget>,
    responses: Arc<Budget>,
    /// Counts the polls that wait at another node.
    pub(crate) forwarded_polls: Arc<Budget>,
    poll_shares: PollShares,
}

impl Capacity {
    /// Takes the values of the settings with these names.
    pub fn new(long_polls: usize, send_bytes: usize, receive_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            // Above the leader's own limit, so that a send is refused there before it waits here.
            requests: Budget::new(send_bytes.max(FRAME_BYTES).saturating_mul(2)),
            responses: Budget::new(receive_bytes),
            forwarded_polls: Budget::new(long_polls),
            poll_shares: PollShares::new(long_polls),
        })
    }

    /// The budget of `limits.receive_bytes`.
    pub fn responses(&self) -> &Arc<Budget> {
        &self.responses
    }

    /// See [`PollShares::admit`].
    pub fn poll_shares(&self) -> &PollShares {
        &self.poll_shares
    }

    /// The accounts of a new connection.
    pub fn accounts(&self) -> Accounts {
        Accounts {
            requests: Account::new(&self.requests),
            responses: Account::new(&self.responses),
        }
    }

    /// Adds a gauge for each budget.
    pub fn register_metrics(&self, registry: &mut Registry) {
        for (name, help, budget) in [
            ("request_bytes_in_progress", "Bytes of requests in progress", &self.requests),
            ("receive_bytes_in_progress", "Bytes of unwritten responses", &self.responses),
            ("forwarded_polls", "Long polls waiting at another node", &self.forwarded_polls),
        ] {
            registry.register(name, help, Used(Arc::clone(budget)));
        }
    }
}

#[derive(Debug)]
struct Used(Arc<Budget>);

impl EncodeMetric for Used {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&i64::try_from(self.0.used()).unwrap_or(i64::MAX))
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}
