//! The leader's background tasks.

use std::sync::Arc;

use proto::Timestamp;

use crate::{operations::broker::Broker, operations::delivery::tasks::auto_renew};

pub use crate::node::tasks::start;

/// Renews every delivery that expires by `until`, whether or not its client is alive.
pub async fn renew_until(broker: &Arc<Broker>, until: Timestamp) {
    auto_renew::renew_until(&broker.delivery, until).await;
}
