//! The admin RPC of hand-overs.

use proto::admin::{ListHandoversRequest, ListHandoversResponse};

use super::local::deadline;
use crate::{operations::Broker, replica::Error};

pub(super) async fn list(
    broker: &Broker,
    request: ListHandoversRequest,
) -> Result<ListHandoversResponse, Error> {
    let topic = (!request.topic.is_empty()).then(|| request.topic.parse()).transpose()?;
    let group = (!request.group.is_empty()).then(|| request.group.parse()).transpose()?;
    if topic.is_none() && group.is_none() {
        return Err(Error::BadSetting { field: "topic", why: "is required without a group" });
    }
    broker.handover.list(topic.as_ref(), group.as_ref(), deadline()).await
}
