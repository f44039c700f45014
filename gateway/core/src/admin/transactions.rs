//! Lists and resolves transactions. The id of each names its broker group.

use proto::{
    BrokerName, TransactionId,
    admin::{
        Error, ListTransactionsRequest, ListTransactionsResponse, ResolveTransactionRequest,
        ResolveTransactionResponse,
    },
};

use super::{AdminFanout, calls};
use crate::{Caller, status::Refusal};

impl AdminFanout {
    /// Lists the transactions of every broker group, or of the one that the request or its `after`
    /// cursor names.
    pub(super) async fn transactions(
        &self,
        caller: &Caller,
        request: ListTransactionsRequest,
    ) -> Result<ListTransactionsResponse, Error> {
        if !request.after.is_empty() {
            let group = transaction_group(&request.after)?;
            return self.call::<calls::ListTransactions>(caller, &group, request).await;
        }
        if !request.broker_name.is_empty() {
            return self
                .call_named::<calls::ListTransactions>(caller, request, |r| &r.broker_name)
                .await;
        }

        let responses =
            self.call_all::<calls::ListTransactions>(caller, request, |a| a.error.take()).await?;
        Ok(ListTransactionsResponse {
            error: responses.error(),
            transactions: responses
                .succeeded
                .into_iter()
                .flat_map(|list| list.transactions)
                .collect(),
        })
    }

    pub(super) async fn resolve_transaction(
        &self,
        caller: &Caller,
        request: ResolveTransactionRequest,
    ) -> Result<ResolveTransactionResponse, Error> {
        let group = transaction_group(&request.transaction_id)?;
        self.call::<calls::ResolveTransaction>(caller, &group, request).await
    }
}

fn transaction_group(id: &str) -> Result<BrokerName, Error> {
    let id = id.parse::<TransactionId>();
    id.map(|id| id.broker).map_err(|error| Refusal::from(error).to_admin())
}
