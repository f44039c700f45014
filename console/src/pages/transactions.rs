//! Open transactions.

use std::collections::BTreeMap;

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    TransactionId,
    admin::{ListTransactionsRequest, Transaction},
    remoting,
};

use crate::http::RequestContext;

/// Transactions that `ListTransactions` returns of one broker group.
const LISTED: usize = 1000;

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let request = ListTransactionsRequest {
        topic: ctx.params.text("topic").to_owned(),
        parked_only: ctx.params.has("parked"),
        after: ctx.params.text("after").to_owned(),
    };
    let needs_topic = request.topic.is_empty() && !ctx.api.may_read_cluster();
    let mut open = if needs_topic { Vec::new() } else { ctx.api.read(request).await.transactions };
    if !open.is_empty() {
        ctx.api.check_operator_secret().await;
    }
    let (more, matches) = (continuations(&open), ctx.search());
    open.retain(|it| {
        [&it.transaction_id, &it.message_id, &it.client_id].iter().any(|it| matches(it))
    });
    let page = context! { transactions => ctx.table("page", open, row), more, needs_topic };
    ctx.render("transactions.html", page)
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

fn row(transaction: &Transaction) -> Value {
    let sender = transaction.client_id.parse().ok();
    let producer_group = sender.as_ref().and_then(remoting::producer_group);
    context! {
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
