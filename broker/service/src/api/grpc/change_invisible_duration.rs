//! ChangeInvisibleDuration: renews or releases a delivery.

use std::time::Duration;

use gateway_core::{Caller, LeaderError};
use proto::v2::{ChangeInvisibleDurationRequest, ChangeInvisibleDurationResponse};
use proto::{ConsumerGroup, Topic, clock};

use crate::api::adapter::BrokerAdapter;
use crate::{api::status, replica::Error};

impl BrokerAdapter {
    pub(crate) async fn change_invisible(
        &self,
        caller: &Caller,
        request: ChangeInvisibleDurationRequest,
    ) -> Result<ChangeInvisibleDurationResponse, LeaderError> {
        let ChangeInvisibleDurationRequest { group, topic, receipt_handle, .. } = &request;
        let wait = request.invisible_duration.as_ref().map(clock::duration);
        let outcome = async {
            let group = ConsumerGroup::from_resource(group.as_ref())?;
            let topic = Topic::from_resource(topic.as_ref())?;
            // An absent duration means zero; one that does not convert is negative.
            let negative = Error::InvisibleTooSmall { asked: Duration::ZERO, min: Duration::ZERO };
            let wait = wait.unwrap_or(Some(Duration::ZERO)).ok_or(negative)?;
            self.broker
                .delivery
                .change_invisible_or_suspend(
                    group,
                    topic,
                    receipt_handle,
                    wait,
                    request.suspend(),
                    caller.deadline,
                )
                .await
        };
        let status = match outcome.await {
            Ok(()) => status::ok(),
            Err(error) => status::for_client(&error)?,
        };
        // The delivery keeps its id, so the new handle equals the old one. After a rejection the
        // client also continues with its old handle.
        let receipt_handle = request.receipt_handle;
        Ok(ChangeInvisibleDurationResponse { status: Some(status), receipt_handle })
    }
}
