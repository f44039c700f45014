//! rejoinStandby.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use futures::future::join_all;
use proto::standby_rpc::{RegisteredStandby, RejoinRequest, Standing};
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::groups::{POLL_INTERVAL, Replica, Selection, all_or_none, registered};
use super::levels;
use super::lost::discard::Discard;
use crate::admin::session::{Session, nodes::Node};
use crate::admin::ui::confirmation::Confirmation;
use crate::failure::Failure;
use crate::output::Report;

/// For the replicas to stop, start and join. They copy the data afterwards.
const RESTART_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Debug, Args)]
pub(crate) struct Rejoin {
    #[command(flatten)]
    selection: Selection,
    /// Discards the only copy of lost messages that no export has, or that are unreadable.
    #[arg(long = "discardUnexported", visible_alias = "force")]
    discard_unexported: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Rejoined<'a> {
    nodes: Vec<RejoinedNode<'a>>,
    errors: &'a [&'a str],
}

#[derive(Serialize)]
struct RejoinedNode<'a> {
    broker: &'a str,
    address: &'a str,
}

impl Rejoin {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let groups = self.selection.groups(session).await?;
        for group in &groups {
            for why in group.unreachable.values() {
                crate::terminal::warn(&format!("{} keeps a replica as it is: {why}", group.name));
            }
        }
        let replicas: Vec<&Replica> = groups
            .iter()
            .flat_map(|group| &group.replicas)
            .filter(|replica| {
                matches!(replica.standing(), Standing::Superseded | Standing::Promoting)
            })
            .collect();
        if replicas.is_empty() {
            let report = Report::new(Rejoined { nodes: Vec::new(), errors: &[] });
            return Ok(report.line("no replica here was left behind by a failover"));
        }
        let checks = replicas.iter().map(|replica| self.ask(session, replica, true));
        all_or_none(join_all(checks).await)?;
        levels::check(session, &replicas).await?;

        let discard = Discard::of(session, &groups, !self.confirmation.is_given()).await?;
        if !self.discard_unexported && !discard.objections.is_empty() {
            bail!(Failure::Rejected(format!(
                "nothing was changed. {}. Save them with exportLostMessages, or give them up with --discardUnexported",
                discard.objections.join(". ")
            )));
        }
        for warning in discard.objections.iter().chain(&discard.warnings) {
            crate::terminal::warn(warning);
        }
        self.confirmation.get(&format!(
            "Discard the data of {} replicas, with {} messages that only they have (see exportLostMessages)",
            replicas.len(),
            discard.messages
        ))?;

        let results =
            join_all(replicas.iter().map(|replica| self.ask(session, replica, false))).await;
        let mut errors = Vec::new();
        let mut asked = Vec::new();
        for (replica, result) in replicas.into_iter().zip(&results) {
            match result {
                Ok(()) => asked.push(&replica.node),
                Err(failure) => errors.push(failure.reason()),
            }
        }
        if timeout(RESTART_TIMEOUT, await_joined(session, &asked)).await.is_err() {
            errors.push("not all replicas have joined yet; see their logs and standbyStatus");
        }

        let nodes =
            asked.iter().map(|Node { broker, address, .. }| RejoinedNode { broker, address });
        let mut report = Report::new(Rejoined { nodes: nodes.collect(), errors: &errors });
        for Node { broker, address, .. } in asked {
            report =
                report.line(format!("{broker}: the replica at {address} copies the data anew"));
        }
        Ok(if errors.is_empty() { report } else { report.not_done(errors.join(". ")) })
    }

    async fn ask(
        &self,
        session: &Session,
        replica: &Replica,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let message = RejoinRequest { dry_run, force: self.discard_unexported };
        let request = || session.operator.request(message);
        replica.call(|mut client| async move { client.rejoin(request()).await }).await.map(drop)
    }
}

/// Returns once each replica is registered anew, as a standby or as an active member.
async fn await_joined(session: &Session, nodes: &[&Node]) {
    loop {
        let listed = registered(session).await.unwrap_or_default();
        let groups = session.broker_groups().await.unwrap_or_default();
        let has_joined = |node: &&Node| {
            let is_successor =
                |id: u64, address: &str| id != node.node_id && address == node.address;
            // A restored broker group can give out the old id again.
            let is_standby = |listed: &RegisteredStandby| {
                listed.standing() == Standing::Standby && listed.client_address == node.address
            };
            let mut members = groups.iter().flat_map(|group| &group.members);
            listed.iter().any(is_standby)
                || members.any(|member| is_successor(member.node_id, &member.client_address))
        };
        if nodes.iter().all(has_joined) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}
