//! EndTransaction: a producer commits or rolls back its transaction.

use std::time::Instant;

use gateway_core::{Caller, LeaderError};
use proto::Topic;
use proto::v2::{EndTransactionRequest, EndTransactionResponse, TransactionResolution};

use crate::api::adapter::BrokerAdapter;
use crate::{api::status, machine::Verdict, monitoring::Rpc, replica::Error};

impl BrokerAdapter {
    pub(crate) async fn end(
        &self,
        caller: &Caller,
        request: EndTransactionRequest,
    ) -> Result<EndTransactionResponse, LeaderError> {
        let start = Instant::now();
        let outcome = async {
            let topic = Topic::from_resource(request.topic.as_ref())?;
            let verdict = verdict_of(request.resolution)?;
            let id = &request.transaction_id;
            let deadline = caller.deadline;
            self.broker
                .transactions
                .end_transaction(&topic, id, verdict, raft::Batching::Immediate, deadline)
                .await
        };
        let response = match outcome.await {
            Ok(()) => Ok(status::ok()),
            Err(error) => status::for_client(&error),
        };
        self.count(Rpc::EndTransaction, start, &response, |status| Some(status.code));
        Ok(EndTransactionResponse { status: Some(response?) })
    }
}

/// `None` if the client does not know the outcome yet; the transaction is checked again later.
fn verdict_of(resolution: i32) -> Result<Option<Verdict>, Error> {
    match TransactionResolution::try_from(resolution) {
        Ok(TransactionResolution::Commit) => Ok(Some(Verdict::Commit)),
        Ok(TransactionResolution::Rollback) => Ok(Some(Verdict::Rollback)),
        Ok(TransactionResolution::Unspecified) => Ok(None),
        Err(_) => Err(Error::BadSetting { field: "resolution", why: "is unknown" }),
    }
}
