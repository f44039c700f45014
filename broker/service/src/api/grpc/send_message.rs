//! SendMessage: stores all messages or none, and returns one result per message, in order.

use gateway_core::{Caller, LeaderError};
use proto::SendMessageRequest;
use proto::v2::{SendMessageResponse, SendResultEntry, Status};

use crate::api::adapter::BrokerAdapter;
use crate::{api::status, operations::messages::Sent};

impl BrokerAdapter {
    pub(crate) async fn send(
        &self,
        caller: &Caller,
        request: SendMessageRequest,
    ) -> Result<SendMessageResponse, LeaderError> {
        let sent = self
            .broker
            .send
            .send(caller.charged_client().as_deref(), caller.language, request, caller.deadline)
            .await;
        match sent {
            Ok(sent) => Ok(stored(sent)),
            Err(error) => status::for_client(&error).map(refused),
        }
    }
}

fn stored(sent: Vec<Sent>) -> SendMessageResponse {
    let entry = |sent: Sent| SendResultEntry {
        status: Some(status::entry_ok()),
        message_id: sent.message_id,
        offset: sent.offset.map_or(0, |offset| i64::try_from(offset.0).unwrap_or(i64::MAX)),
        transaction_id: sent.transaction.map(|id| id.to_string()).unwrap_or_default(),
        recall_handle: sent
            .recall
            .map(|handle| proto::remoting::recall::encode(&handle))
            .unwrap_or_default(),
    };
    SendMessageResponse {
        status: Some(status::ok()),
        entries: sent.into_iter().map(entry).collect(),
    }
}

/// Nothing was stored: a status for the whole request, and no entries.
fn refused(status: Status) -> SendMessageResponse {
    SendMessageResponse { status: Some(status), entries: Vec::new() }
}
