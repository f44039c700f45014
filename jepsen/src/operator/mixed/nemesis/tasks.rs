//! The operator's commands between the changes of queues.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::sleep;

use crate::history::Resolution;
use crate::operator::history::{Action, Event, Outcome, Protocol};
use crate::operator::ledger::Entry;
use crate::operator::mixed::Site;
use crate::operator::mixed::catalog::{ORDERS, REPLAYED, RESENT, TRADES, TRANSFERS};
use crate::operator::mixed::deliveries::wait_for_delivery;
use crate::operator::mixed::draft::Kind;
use crate::operator::mixed::producer::Producer;
use crate::operator::queues::{FIRST, SECOND};

/// The operator's producers have numbers from this one on, above those of the applications.
const FIRST_PRODUCER: u32 = 1_000;
/// Messages per second. It is below the rate of the applications, so some sends are throttled.
const LOW_QUOTA: u32 = 2;
/// How long a quota or a permission restricts the applications.
const RESTRICTION: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
pub(super) enum Task {
    Resend,
    Import,
    Resolve,
    Replay,
    Throttle,
    MakeReadOnly,
    ApplyExportedSpec,
    TransferLeadership,
}

pub(super) const TASKS: [Task; 8] = [
    Task::Resend,
    Task::Import,
    Task::Resolve,
    Task::Replay,
    Task::Throttle,
    Task::MakeReadOnly,
    Task::ApplyExportedSpec,
    Task::TransferLeadership,
];

pub(super) struct Tasks<'a> {
    site: Site<'a>,
    orders: Producer<'a>,
    transfers: Producer<'a>,
}

impl<'a> Tasks<'a> {
    pub(super) fn new(site: Site<'a>) -> Self {
        let orders = Producer::new(FIRST_PRODUCER, ORDERS, Protocol::Grpc, site.mqadmin);
        let transfers = Producer::new(FIRST_PRODUCER + 1, TRANSFERS, Protocol::Grpc, site.mqadmin);
        Self { site, orders, transfers }
    }

    pub(super) async fn perform(&mut self, task: Task) -> Result<()> {
        match task {
            Task::Resend => self.resend().await,
            Task::Import => self.import().await,
            Task::Resolve => self.resolve().await,
            Task::Replay => {
                let topic = REPLAYED.topic.name;
                let line = format!("resetOffsetByTime -g {} -t {topic} -s 0 --yes", REPLAYED.name);
                self.site.mqadmin.apply(Action::Replay, &line).await
            }
            Task::Throttle => {
                let command = format!("updateQuota -t {} --messages", ORDERS.name);
                self.maintain(&format!("{command} {LOW_QUOTA}")).await?;
                sleep(RESTRICTION).await;
                self.maintain(&format!("{command} 0")).await
            }
            Task::MakeReadOnly => {
                let command = format!("updateTopicPerm -t {} -b {SECOND}", TRADES.name);
                self.maintain(&format!("{command} -p 4")).await?;
                sleep(RESTRICTION).await;
                self.maintain(&format!("{command} -p 6")).await
            }
            Task::ApplyExportedSpec => {
                let file = self.site.scratch.join("spec.yaml");
                self.maintain(&format!("exportSpec -f {}", file.display())).await?;
                self.maintain(&format!("apply -f {}", file.display())).await
            }
            Task::TransferLeadership => {
                self.maintain(&format!("snapshotNow -b {FIRST}")).await?;
                self.maintain(&format!("transferLeader -b {FIRST}")).await
            }
        }
    }

    async fn maintain(&self, line: &str) -> Result<()> {
        self.site.mqadmin.apply(Action::Maintain, line).await
    }

    /// The copy must not be taken for a repeat, and must reach no other consumer group.
    async fn resend(&mut self) -> Result<()> {
        let history = self.site.mqadmin.history;
        let group = RESENT.name;
        let draft = self.orders.draft(Kind::Normal);
        self.orders.send(&draft).await?;
        wait_for_delivery(history, group, draft.id).await?;

        let began_ms = history.now_ms();
        let line = format!("resendMessage -g {group} -t {} -i {}", ORDERS.name, draft.message_id);
        self.site.mqadmin.apply(Action::Resend, &line).await?;

        let entry = Entry::Resend { group: group.to_owned(), id: draft.id, began_ms };
        history.record(Event::Ledger(entry));
        Ok(())
    }

    /// Imports a known key and a new one, which a producer then repeats.
    async fn import(&mut self) -> Result<()> {
        let known = self.orders.draft(Kind::Normal);
        self.orders.send(&known).await?;

        let repeat = self.orders.revise(&known, Kind::Normal);
        let new = self.orders.draft(Kind::Normal);
        let file = self.site.scratch.join("import.jsonl");
        let lines = format!("{}\n{}\n", repeat.import_record(), new.import_record());
        fs::write(&file, lines).with_context(|| file.display().to_string())?;

        let began_ms = self.site.mqadmin.history.now_ms();
        let line = format!("importMessages -t {} -f {} --yes", ORDERS.name, file.display());
        let import = self.site.mqadmin.apply(Action::Import, &line).await;
        let outcome = match &import {
            Ok(()) => Outcome::Ok,
            Err(error) => Outcome::Failed(error.to_string()),
        };
        self.orders.record(&repeat, began_ms, outcome.clone());
        self.orders.record(&new, began_ms, outcome);
        import?;

        let rebuilt = self.orders.revise(&new, Kind::Normal);
        self.orders.send(&rebuilt).await.map(drop)
    }

    /// Rolls a transaction back in place of its producer, and commits another with the same key.
    async fn resolve(&mut self) -> Result<()> {
        let cancelled = self.transfers.draft(Kind::Half(Resolution::Rollback));
        let successor = self.transfers.revise(&cancelled, Kind::Half(Resolution::Commit));

        for (draft, flag) in [(cancelled, "--rollback"), (successor, "--commit")] {
            let transaction = self.transfers.send(&draft).await?.transaction;
            let line = format!("txResolve -i {transaction} {flag} --yes");
            self.site.mqadmin.apply(Action::Resolve, &line).await?;
        }
        Ok(())
    }
}
