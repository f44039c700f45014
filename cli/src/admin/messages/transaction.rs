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
use serde::Serialize;

use super::pending::{self, Excerpt};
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

#[derive(Serialize)]
struct Listing<'a> {
    transactions: Vec<Listed<'a>>,
}

#[derive(Serialize)]
struct Listed<'a> {
    #[serde(flatten, with = "TransactionFields")]
    transaction: &'a Transaction,
    broker: String,
    state: &'static str,
    #[serde(flatten)]
    excerpt: Option<Excerpt>,
}

#[derive(Serialize)]
#[serde(remote = "Transaction")]
struct TransactionFields {
    transaction_id: String,
    topic: String,
    message_id: String,
    client_id: String,
    born_ms: u64,
    checks: u32,
    next_check_ms: u64,
    message_bytes: u64,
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
        let mut listed = Vec::new();
        for one in &transactions {
            let message = &messages[&one.transaction_id];
            let state = if one.parked { "parked" } else { "pending" };
            let [keys, body] = pending::cells(message);
            rows.push([
                one.transaction_id.clone(),
                broker(one),
                one.topic.clone(),
                one.message_id.clone(),
                one.born_ms.to_string(),
                one.checks.to_string(),
                state.to_owned(),
                keys,
                body,
            ]);
            let excerpt = Excerpt::of(message);
            listed.push(Listed { transaction: one, broker: broker(one), state, excerpt });
        }

        let mut report = Report::new(Listing { transactions: listed }).rows(rows);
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

#[derive(Serialize)]
struct Resolved<'a> {
    transaction_id: &'a str,
    ended: &'static str,
}

impl Resolve {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        if self.commit == self.rollback {
            bail!("give --commit or --rollback");
        }

        let id = &self.id;
        let content = self.describe(session).await.unwrap_or_default();
        if self.rollback {
            self.confirmation
                .get(&format!("permanently discard the message of transaction {id}{content}"))?;
        }
        let commit = self.commit;
        session.call(ResolveTransactionRequest { transaction_id: id.clone(), commit }).await?;

        let ended = if commit { "committed" } else { "rolled back" };
        let report = Report::new(Resolved { transaction_id: id, ended });
        Ok(report.line(format!("{ended}: transaction {id}{content}")))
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
