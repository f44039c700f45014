//! Transactional messages: commit, rollback and transaction checks.

use std::{future::Future, panic::AssertUnwindSafe, pin::Pin, sync::Arc};

use futures::FutureExt;
use proto::v2;
use tokio::sync::mpsc;
use tracing::{debug, warn};

use super::{receipt::SendReceipt, sender::BatchSender};
use crate::{
    Error, MessageView,
    address::Address,
    client::{Client, TransactionCheck},
    error::check,
};

/// The result of a local transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resolution {
    /// Deliver the message.
    Commit,
    /// Discard the message.
    Rollback,
    /// Not known yet; the broker checks again later.
    Unknown,
}

type CheckFuture = Pin<Box<dyn Future<Output = Resolution> + Send>>;
/// Resolves the transaction of a half message.
pub(super) type Checker = Arc<dyn Fn(MessageView) -> CheckFuture + Send + Sync>;

/// A stored half message, which consumers do not see yet.
///
/// Dropping it leaves the transaction open, and the broker then calls the producer's checker.
#[derive(Debug)]
#[must_use = "the message is not delivered until the transaction is committed"]
pub struct Transaction {
    sender: Arc<BatchSender>,
    topic: String,
    receipt: SendReceipt,
    address: Address,
}

impl Transaction {
    pub(super) fn new(
        sender: Arc<BatchSender>,
        topic: String,
        receipt: SendReceipt,
        address: Address,
    ) -> Self {
        Self { sender, topic, receipt, address }
    }

    /// The receipt of the half message.
    #[must_use]
    pub fn receipt(&self) -> &SendReceipt {
        &self.receipt
    }

    /// Makes the message visible. It is safe to retry after an unknown outcome; the first
    /// resolution wins.
    ///
    /// # Errors
    /// The transaction was already rolled back, or the response was lost.
    pub async fn commit(&self) -> Result<(), Error> {
        self.end(Resolution::Commit).await
    }

    /// Discards the message.
    ///
    /// # Errors
    /// The transaction was already committed, or the response was lost.
    pub async fn rollback(&self) -> Result<(), Error> {
        self.end(Resolution::Rollback).await
    }

    pub(super) async fn end(&self, resolution: Resolution) -> Result<(), Error> {
        let ended = EndRequest {
            topic: Some(self.sender.client.config.resource(&self.topic)),
            message_id: self.receipt.message_id(),
            transaction_id: self.receipt.transaction_id(),
            resolution,
            source: v2::TransactionSource::SourceClient,
        };
        end(&self.sender.client, &self.address, ended).await
    }
}

struct EndRequest<'a> {
    topic: Option<v2::Resource>,
    message_id: &'a str,
    transaction_id: &'a str,
    resolution: Resolution,
    source: v2::TransactionSource,
}

/// Sends a resolution, first to the address that knows the transaction and then to the others. The
/// call is idempotent.
async fn end(client: &Client, first: &Address, ended: EndRequest<'_>) -> Result<(), Error> {
    let resolution = match ended.resolution {
        Resolution::Commit => v2::TransactionResolution::Commit,
        Resolution::Rollback => v2::TransactionResolution::Rollback,
        // The broker checks again by itself.
        Resolution::Unknown => return Ok(()),
    };
    let request = v2::EndTransactionRequest {
        topic: ended.topic,
        message_id: ended.message_id.to_owned(),
        transaction_id: ended.transaction_id.to_owned(),
        resolution: resolution.into(),
        source: ended.source.into(),
        trace_context: String::new(),
    };
    let wait = client.config.request_timeout;
    let mut addresses = vec![first.clone()];
    addresses.extend(client.access_points().into_iter().filter(|address| address != first));
    // A second round, in case an election was in progress.
    addresses.extend(addresses.clone());
    client
        .with_failover(addresses, |address| {
            let request = request.clone();
            async move {
                let response = client
                    .unary(&address, request, wait, |mut rpc, request| async move {
                        rpc.end_transaction(request).await
                    })
                    .await?;
                check(address.as_str(), response.status.as_ref())
            }
        })
        .await
}

/// Handles the brokers' transaction checks, one at a time.
pub(super) async fn handle_checks(
    client: Arc<Client>,
    checker: Option<Checker>,
    mut checks: mpsc::Receiver<TransactionCheck>,
) {
    let mut stopped = client.stopped();
    loop {
        let transaction_check = tokio::select! {
            transaction_check = checks.recv() => transaction_check,
            _ = stopped.wait_for(|stopped| *stopped) => return,
        };
        let Some(transaction_check) = transaction_check else { return };
        let Some(checker) = &checker else {
            debug!("no checker for a transaction that was left open");
            continue;
        };
        if let Err(error) = resolve(&client, checker, transaction_check).await {
            warn!(%error, "failed to resolve a transaction that a broker checked");
        }
    }
}

async fn resolve(
    client: &Client,
    checker: &Checker,
    transaction_check: TransactionCheck,
) -> Result<(), Error> {
    let TransactionCheck { message, transaction_id, address } = transaction_check;
    let topic = message.topic.clone();
    let view = MessageView::from_wire(message, "", &address)?;
    let message_id = view.message_id().to_owned();
    let result = AssertUnwindSafe(async { checker(view).await }).catch_unwind().await;
    // A panic in the checker counts as `Unknown`.
    let resolution = result.unwrap_or(Resolution::Unknown);
    let ended = EndRequest {
        topic,
        message_id: &message_id,
        transaction_id: &transaction_id,
        resolution,
        source: v2::TransactionSource::SourceServerCheck,
    };
    end(client, &address, ended).await
}
