//! The applications of the mixed run. Each repeats its scenario until the run ends.

mod lookalikes;
mod purges;
mod recalls;
mod transactions;

use std::collections::VecDeque;

use anyhow::Result;
use futures::future::join_all;

use self::transactions::Decisions;
use super::catalog::{
    ACCOUNTS, EVENTS, JOURNAL, METRICS, ORDERS, POSTINGS, PRICES, REMINDERS, TRADES, TRANSFERS,
    Topic,
};
use super::draft::{Draft, Kind};
use super::producer::Producer;
use crate::operator::history::Protocol::{self, Grpc, Remoting};
use crate::operator::mqadmin::Mqadmin;
use crate::operator::stage::{Stage, Stages};

/// A late retry waits behind this many others, so that many follow a change or a fault.
const RETRY_DISTANCE: usize = 5;
/// Only some messages get a late retry, because it could store a lost message and hide the loss.
const RETRY_EVERY: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scenario {
    /// Sends one new message after the other.
    Sequence(Kind),
    SimilarKeys,
    ReusedIds,
    Transactions,
    Recalls,
    Purges,
}

/// Each topic's scenario, and the protocol of each of its producers.
const APPLICATIONS: [(Topic, Scenario, &[Protocol]); 10] = [
    (ORDERS, Scenario::SimilarKeys, &[Grpc, Remoting]),
    (EVENTS, Scenario::ReusedIds, &[Grpc, Remoting]),
    (TRANSFERS, Scenario::Transactions, &[Grpc, Remoting]),
    (REMINDERS, Scenario::Recalls, &[Grpc, Remoting]),
    // The ledger requires that no other producer sends during a purge.
    (PRICES, Scenario::Purges, &[Remoting]),
    (METRICS, Scenario::Sequence(Kind::Normal), &[Grpc]),
    (ACCOUNTS, Scenario::Sequence(Kind::Ordered), &[Grpc; 4]),
    (JOURNAL, Scenario::Sequence(Kind::Ordered), &[Remoting; 2]),
    (POSTINGS, Scenario::Sequence(Kind::Ordered), &[Remoting; 3]),
    (TRADES, Scenario::Sequence(Kind::Normal), &[Remoting]),
];

pub(super) struct Applications<'a> {
    mqadmin: &'a Mqadmin<'a>,
    stages: &'a Stages,
    decisions: Decisions,
}

impl<'a> Applications<'a> {
    pub(super) fn new(mqadmin: &'a Mqadmin<'a>, stages: &'a Stages) -> Self {
        Self { mqadmin, stages, decisions: Decisions::default() }
    }

    /// Returns once each application has finished its last scenario.
    pub(super) async fn run(&self) {
        let running = self.producers().map(async |(scenario, producer)| {
            self.mqadmin.history.note(self.repeat(scenario, producer).await);
        });
        join_all(running).await;
    }

    /// Runs until it is dropped.
    pub(super) async fn respond_to_checks(&self) {
        let transactional =
            self.producers().filter(|(scenario, _)| *scenario == Scenario::Transactions);
        let responding = transactional.map(|(_, producer)| {
            transactions::respond_to_checks(producer, self.mqadmin.nameserver, &self.decisions)
        });
        join_all(responding).await;
    }

    fn producers(&self) -> impl Iterator<Item = (Scenario, Producer<'a>)> {
        let mut producers = Vec::new();
        let mut number = 0;
        for (topic, scenario, protocols) in APPLICATIONS {
            for protocol in protocols {
                number += 1;
                producers.push((scenario, Producer::new(number, topic, *protocol, self.mqadmin)));
            }
        }
        producers.into_iter()
    }

    async fn repeat(&self, scenario: Scenario, mut producer: Producer<'_>) -> Result<()> {
        let mut recent = VecDeque::new();
        while !self.stages.has_reached(Stage::Ending) {
            let sent = self.play(scenario, &mut producer).await?.into_iter();
            recent.extend(sent.filter(|draft| draft.id.count().is_multiple_of(RETRY_EVERY)));

            let overdue = recent.len().saturating_sub(RETRY_DISTANCE);
            for draft in recent.drain(..overdue) {
                producer.send_once(&draft).await;
            }
        }
        Ok(())
    }

    /// Plays a scenario once. Returns the messages that may get a late retry.
    async fn play(&self, scenario: Scenario, producer: &mut Producer<'_>) -> Result<Vec<Draft>> {
        match scenario {
            Scenario::Sequence(kind) => {
                let draft = producer.draft(kind);
                producer.send(&draft).await?;
                Ok(vec![draft])
            }
            Scenario::SimilarKeys => lookalikes::send_similar_keys(producer).await,
            Scenario::ReusedIds => lookalikes::reuse_an_id(producer).await,
            Scenario::Transactions => {
                transactions::transact(producer, &self.decisions).await?;
                Ok(Vec::new())
            }
            Scenario::Recalls => recalls::replace_a_message(producer).await,
            Scenario::Purges => purges::correct_messages(producer, self.mqadmin).await,
        }
    }
}
