//! Open transactions.

use std::collections::{BTreeMap, HashMap};

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    TransactionId,
    admin::{ListTransactionsRequest, PendingMessage, ReadPendingRequest, Transaction},
    remoting,
};

use super::pending;
use crate::{
    api::{Api, for_rows},
    http::RequestContext,
};

/// Transactions that `ListTransactions` returns of one broker group.
const LISTED: usize = 1000;

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let request = ListTransactionsRequest {
        topic: ctx.params.text("topic").to_owned(),
        parked_only: ctx.params.has("parked"),
        after: ctx.params.text("after").to_owned(),
        ..Default::default()
    };
    let needs_topic = request.topic.is_empty() && !ctx.api.may_read_cluster();
    let mut open = if needs_topic { Vec::new() } else { ctx.api.read(request).await.transactions };
    if !open.is_empty() {
        ctx.api.check_operator_secret().await;
    }
    let more = continuations(&open);
    let matches = ctx.search();
    open.retain(|transaction| {
        [&transaction.transaction_id, &transaction.message_id, &transaction.client_id]
            .iter()
            .any(|id| matches(id))
    });
    let messages = half_messages(&ctx.api, &open).await;
    let row =
        |transaction: &Transaction| row(transaction, messages.get(&transaction.transaction_id));
    let page = context! { transactions => ctx.table("page", open, row), more, needs_topic };
    ctx.render("transactions.html", page)
}

/// By transaction id.
async fn half_messages(api: &Api, open: &[Transaction]) -> HashMap<String, PendingMessage> {
    let mut requests = BTreeMap::<_, ReadPendingRequest>::new();
    for transaction in open {
        let Ok(id) = transaction.transaction_id.parse::<TransactionId>() else { continue };
        let request = requests.entry((&transaction.topic, id.broker.clone())).or_default();
        request.topic.clone_from(&transaction.topic);
        request.broker_name = id.broker.to_string();
        request.transaction_ids.push(transaction.transaction_id.clone());
    }
    let reads = requests.into_values().map(|request| async move {
        request.transaction_ids.clone().into_iter().zip(pending::read(api, request).await)
    });
    for_rows(reads).await.into_iter().flatten().collect()
}

/// The continuation cursor of each broker group that may have more.
fn continuations(transactions: &[Transaction]) -> Value {
    let mut brokers: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for id in transactions.iter().map(|transaction| &transaction.transaction_id) {
        if let Ok(parsed) = id.parse::<TransactionId>() {
            brokers.entry(parsed.broker.to_string()).or_default().push(id);
        }
    }
    let full = brokers.into_iter().filter(|(_, ids)| ids.len() >= LISTED);
    full.map(|(broker, ids)| context! { broker, after => ids.last().copied() }).collect()
}

fn row(transaction: &Transaction, message: Option<&PendingMessage>) -> Value {
    let sender = transaction.client_id.parse().ok();
    let producer_group = sender.as_ref().and_then(remoting::producer_group);
    context! {
        content => pending::content(message),
        id => &transaction.transaction_id,
        topic => &transaction.topic,
        message_id => &transaction.message_id,
        client => producer_group.unwrap_or(&transaction.client_id),
        is_producer_group => producer_group.is_some(),
        born => transaction.born_ms,
        checks => transaction.checks,
        next_check => transaction.next_check_ms,
        parked => transaction.parked,
    }
}
