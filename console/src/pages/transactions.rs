//! Open transactions.

use std::collections::BTreeMap;

use axum::response::Response;
use minijinja::{Value, context};
use proto::{
    TransactionId,
    admin::{ListTransactionsRequest, Transaction},
};

use crate::http::Visit;

/// Transactions that `ListTransactions` returns of one broker group.
const LISTED: usize = 1000;

pub(crate) async fn list(visit: Visit) -> Response {
    let request = ListTransactionsRequest {
        topic: visit.params.text("topic").to_owned(),
        parked_only: visit.params.has("parked"),
        after: visit.params.text("after").to_owned(),
    };
    let needs_topic = request.topic.is_empty() && !visit.api.may_read_cluster();
    let mut open =
        if needs_topic { Vec::new() } else { visit.api.read(request).await.transactions };
    let (more, matches) = (continuations(&open), visit.search());
    open.retain(|it| {
        [&it.transaction_id, &it.message_id, &it.client_id].iter().any(|it| matches(it))
    });
    let page = context! { transactions => visit.table("page", open, row), more, needs_topic };
    visit.render("transactions.html", page)
}

/// For each broker group that may have more: where its list goes on.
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
    context! {
        id => &transaction.transaction_id,
        topic => &transaction.topic,
        message_id => &transaction.message_id,
        client => &transaction.client_id,
        born => transaction.born_ms,
        checks => transaction.checks,
        next_check => transaction.next_check_ms,
        parked => transaction.parked,
    }
}
