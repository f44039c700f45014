//! RecallMessage: a producer cancels a delayed message.

use std::time::Instant;

use gateway_core::{Caller, LeaderError};
use proto::Topic;
use proto::v2::{RecallMessageRequest, RecallMessageResponse};

use crate::api::adapter::BrokerAdapter;
use crate::{api::status, monitoring::Rpc};

impl BrokerAdapter {
    pub(crate) async fn recall(
        &self,
        caller: &Caller,
        request: RecallMessageRequest,
    ) -> Result<RecallMessageResponse, LeaderError> {
        let start = Instant::now();
        let outcome = async {
            let topic = Topic::from_resource(request.topic.as_ref())?;
            self.broker.timers.recall(&topic, &request.recall_handle, caller.deadline).await
        };
        let response = match outcome.await {
            Ok(message_id) => Ok(RecallMessageResponse { status: Some(status::ok()), message_id }),
            Err(error) => status::for_client(&error).map(|status| RecallMessageResponse {
                status: Some(status),
                message_id: String::new(),
            }),
        };
        self.count(Rpc::Recall, start, &response, |a| a.status.as_ref().map(|s| s.code));
        response
    }
}
