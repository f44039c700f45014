//! The admin RPCs of tiered storage.

use std::sync::Arc;

use gateway_core::run_blocking;
use proto::Topic;
use proto::admin::{
    AdoptTierObjectsResponse, SkipTierObjectRequest, SkipTierObjectResponse, TierStatusRequest,
    TierStatusResponse, VerifyTierRequest, VerifyTierResponse,
};

use super::local::deadline;
use crate::operations::Broker;
use crate::operations::tier::{TierOps, status};
use crate::replica::Error;

pub(super) async fn status(
    broker: &Broker,
    request: TierStatusRequest,
) -> Result<TierStatusResponse, Error> {
    broker.replica.catch_up(deadline()).await?;
    let topic = (!request.topic.is_empty()).then(|| request.topic.parse::<Topic>()).transpose()?;
    let replica = Arc::clone(&broker.replica);
    run_blocking(move || status::of_group(&replica, topic.as_ref())).await
}

pub(super) async fn verify(
    broker: &Broker,
    request: VerifyTierRequest,
) -> Result<VerifyTierResponse, Error> {
    ops(broker).await?.verify(request).await
}

pub(super) async fn skip(
    broker: &Broker,
    request: SkipTierObjectRequest,
) -> Result<SkipTierObjectResponse, Error> {
    Ok(SkipTierObjectResponse {
        object: Some(ops(broker).await?.skip(&request.name).await?),
        ..Default::default()
    })
}

pub(super) async fn adopt(broker: &Broker) -> Result<AdoptTierObjectsResponse, Error> {
    Ok(AdoptTierObjectsResponse {
        directories: ops(broker).await?.adopt().await?,
        ..Default::default()
    })
}

async fn ops(broker: &Broker) -> Result<&TierOps, Error> {
    broker.replica.catch_up(deadline()).await?;
    broker.tier.as_deref().ok_or(Error::TierNotSet)
}
