//! The admin RPC of rollouts.

use proto::admin::{ReleaseRolloutRequest, ReleaseRolloutResponse};

use super::local::deadline;
use crate::operations::Broker;
use crate::replica::{Error, SubscriptionKey};

pub(super) async fn release(
    broker: &Broker,
    request: ReleaseRolloutRequest,
) -> Result<ReleaseRolloutResponse, Error> {
    let key = SubscriptionKey { group: request.group.parse()?, topic: request.topic.parse()? };

    let mut response = ReleaseRolloutResponse::default();
    if broker.rollouts.release(&key, deadline()).await? {
        response.broker_names.push(broker.name().to_string());
    }
    Ok(response)
}
