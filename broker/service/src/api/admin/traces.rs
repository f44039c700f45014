//! The admin RPC that queries traces.

use proto::Topic;
use proto::admin::{QueryTracesRequest, QueryTracesResponse};

use super::local::deadline;
use crate::operations::Broker;
use crate::operations::traces::Wanted;
use crate::replica::Error;

pub(super) async fn query(
    broker: &Broker,
    request: QueryTracesRequest,
) -> Result<QueryTracesResponse, Error> {
    let topic: Topic = request.topic.parse()?;
    let wanted = if request.key.is_empty() {
        Wanted::Id(request.message_id)
    } else {
        Wanted::Key(request.key)
    };

    let mut response = Box::pin(broker.traces.query(&topic, wanted, deadline())).await?;
    let groups = broker.offsets.reading_groups(&topic);
    response.reading_groups = groups.iter().map(ToString::to_string).collect();

    broker.view.read(|state| {
        for event in &mut response.events {
            let lane = event.group.parse().ok().and_then(|group| state.catalog.lanes.get(&group));
            event.lane_of.extend(lane.map(|lane| lane.base.as_str()));
        }
    });
    Ok(response)
}
