//! txList, txResolve.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    Topic, TransactionId,
    admin::{
        ListTransactionsRequest, PendingMessage, ReadPendingRequest, ResolveTransactionRequest,
        Transaction,
    },
};
use serde_json::{Value, json};

use super::pending;
use crate::{
    admin::{session::Session, ui::confirmation::Confirmation},
    failure::Failure,
    output::{Report, Rows},
};

/// Transactions that a broker group lists in one call.
pub(super) const LISTED: usize = 1000;

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only transactions of this topic.
    #[arg(short = 't', long = "topic")]
    topic: Option<Topic>,
    /// Only parked transactions, which wait for txResolve.
    #[arg(long)]
    parked: bool,
    /// Only those after this transaction of the same broker.
    #[arg(long, value_name = "TRANSACTION_ID")]
    after: Option<String>,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let request = ListTransactionsRequest {
            topic: self.topic.map(|topic| topic.to_string()).unwrap_or_default(),
            parked_only: self.parked,
            after: self.after.unwrap_or_default(),
            ..Default::default()
        };
        let transactions = list(session, request).await?;
        let messages = half_messages(session, &transactions).await;
        let mut rows = Rows::new([
            "transaction id",
            "broker",
            "topic",
            "message id",
            "born",
            "checks",
            "state",
            "keys",
            "body",
        ]);
        let mut json = Vec::new();
        for one in &transactions {
            let message = &messages[&one.transaction_id];
            let [keys, body] = pending::cells(message);
            rows.push([
                one.transaction_id.clone(),
                broker(one),
                one.topic.clone(),
                one.message_id.clone(),
                one.born_ms.to_string(),
                one.checks.to_string(),
                state(one).to_owned(),
                keys,
                body,
            ]);
            let mut fields = as_json(one);
            pending::add_to_json(message, &mut fields);
            json.push(fields);
        }
        let mut report = Report::new(json!({ "transactions": json })).rows(rows);
        for page in transactions.chunk_by(|a, b| broker(a) == broker(b)) {
            if let Some(last) = page.last().filter(|_| page.len() >= LISTED) {
                let id = &last.transaction_id;
                report = report.line(format!("there may be more; continue with --after {id}"));
            }
        }
        Ok(report)
    }
}

pub(super) async fn list(
    session: &Session,
    request: ListTransactionsRequest,
) -> Result<Vec<Transaction>, Failure> {
    let response = session.partial(request).await?;
    Failure::of(response.error).map(|()| response.transactions)
}

/// By transaction id.
async fn half_messages(
    session: &Session,
    open: &[Transaction],
) -> BTreeMap<String, PendingMessage> {
    let mut requests = BTreeMap::<_, ReadPendingRequest>::new();
    for one in open {
        let request = requests.entry((&one.topic, broker(one))).or_default();
        request.topic.clone_from(&one.topic);
        request.broker_name = broker(one);
        request.transaction_ids.push(one.transaction_id.clone());
        request.max_body_bytes = if open.len() > 1 { pending::LISTED_BYTES } else { 0 };
    }
    let mut messages = BTreeMap::new();
    for request in requests.into_values() {
        let ids = request.transaction_ids.clone();
        messages.extend(ids.into_iter().zip(pending::read(session, request).await));
    }
    messages
}

fn broker(one: &Transaction) -> String {
    let id = one.transaction_id.parse::<TransactionId>();
    id.map(|id| id.broker.to_string()).unwrap_or_default()
}

fn state(one: &Transaction) -> &'static str {
    if one.parked { "parked" } else { "pending" }
}

fn as_json(one: &Transaction) -> Value {
    json!({
        "transaction_id": one.transaction_id,
        "broker": broker(one),
        "topic": one.topic,
        "message_id": one.message_id,
        "client_id": one.client_id,
        "born_ms": one.born_ms,
        "checks": one.checks,
        "next_check_ms": one.next_check_ms,
        "state": state(one),
        "message_bytes": one.message_bytes,
    })
}

#[derive(Debug, Args)]
pub(crate) struct Resolve {
    /// Transaction id, as txList shows it.
    #[arg(short = 'i', long = "transactionId")]
    id: String,
    /// Deliver the message.
    #[arg(long, conflicts_with = "rollback")]
    commit: bool,
    /// Never deliver the message.
    #[arg(long)]
    rollback: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Resolve {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        if self.commit == self.rollback {
            bail!("give --commit or --rollback");
        }
        let content = self.describe(session).await.unwrap_or_default();
        if self.rollback {
            let id = &self.id;
            self.confirmation
                .get(&format!("permanently discard the message of transaction {id}{content}"))?;
        }
        let transaction_id = self.id.clone();
        let commit = self.commit;
        let request = ResolveTransactionRequest { transaction_id, commit };
        session.call(request).await?;
        let ended = if commit { "committed" } else { "rolled back" };
        let json = json!({ "transaction_id": self.id, "ended": ended });
        Ok(Report::new(json).line(format!("{ended}: transaction {}{content}", self.id)))
    }

    /// The topic, keys and body of the half message, if it is open and the user may read it.
    async fn describe(&self, session: &Session) -> Option<String> {
        let id = self.id.parse::<TransactionId>().ok()?;
        let after = TransactionId { number: id.number.saturating_sub(1), ..id }.to_string();
        let mut open =
            list(session, ListTransactionsRequest { after, ..Default::default() }).await.ok()?;
        open.retain(|one| one.transaction_id == self.id);
        let message = half_messages(session, &open).await.remove(&self.id)?;
        message.message.as_ref()?;
        let [keys, body] = pending::cells(&message);
        Some(format!(" (topic {}, keys {keys:?}, body {body:?})", open.first()?.topic))
    }
}
