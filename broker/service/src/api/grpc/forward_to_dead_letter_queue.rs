//! ForwardMessageToDeadLetterQueue: a FIFO consumer moves a message to the dead-letter queue.

use gateway_core::{Caller, LeaderError};
use proto::v2::{ForwardMessageToDeadLetterQueueRequest, ForwardMessageToDeadLetterQueueResponse};
use proto::{ConsumerGroup, Topic};

use crate::api::adapter::BrokerAdapter;
use crate::api::status;
use crate::machine::{Count, Series};

impl BrokerAdapter {
    pub(crate) async fn forward_to_dead_letter_queue(
        &self,
        caller: &Caller,
        request: ForwardMessageToDeadLetterQueueRequest,
    ) -> Result<ForwardMessageToDeadLetterQueueResponse, LeaderError> {
        let outcome = async {
            let group = ConsumerGroup::from_resource(request.group.as_ref())?;
            let topic = Topic::from_resource(request.topic.as_ref())?;
            let series = Series::SentBack(group.clone(), topic.clone());
            self.broker
                .dead_letters
                .dead_letter(group, topic, &request.receipt_handle, caller.deadline)
                .await?;
            self.broker.replica.metrics.rates().add([series], Count::ONE);
            Ok(())
        };
        let status = match outcome.await {
            Ok(()) => status::ok(),
            Err(error) => status::for_client(&error)?,
        };
        Ok(ForwardMessageToDeadLetterQueueResponse { status: Some(status) })
    }
}
