//! switchToStandby.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::standby_rpc::SwitchRequest;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::groups::{
    Group, Outcomes, Replica, Selection, all_or_none, already_active, await_routes, change_request,
    with_failures,
};
use crate::admin::session::Session;
use crate::admin::ui::confirmation::Confirmation;
use crate::failure::Failure;
use crate::output::Report;

/// How long to retry while a standby lags, or the other region elects a leader.
const RETRY_FOR: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(crate) struct Switch {
    #[command(flatten)]
    selection: Selection,
    /// Proceeds although a standby cannot use the store of its tier.url, or has shorter or unknown retention limits.
    #[arg(long)]
    force: bool,
    /// Makes the checks, and switches nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Outcome<'a> {
    broker: &'a str,
    state: &'a str,
    leader_id: Option<&'a u64>,
}

impl Switch {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let groups = self.selection.groups(session).await?;
        super::missing::check(session, &self.selection, &groups).await?;
        let standbys =
            all_or_none(join_all(groups.iter().map(|group| self.check(session, group))).await)?;
        let names: Vec<&str> =
            standbys.iter().flatten().map(|standby| &*standby.node.broker).collect();
        if !self.dry_run && !names.is_empty() {
            let question =
                format!("Make the region of {} active for {}", session.address(), names.join(", "));
            self.confirmation.get(&question)?;
        }
        let switches = standbys.iter().map(async |standby| match standby {
            Some(standby) if !self.dry_run => Some(self.ask(session, standby, false).await),
            Some(_) | None => None,
        });
        let results = join_all(switches).await;

        let mut leaders = Vec::new();
        let mut lines = Vec::new();
        let mut failures = Vec::new();
        let mut brokers = Vec::new();
        for (Group { name, .. }, result) in groups.iter().zip(&results) {
            let state = match result {
                Some(Ok(leader)) => {
                    leaders.push((name.as_str(), *leader));
                    lines.push(format!("{name} is switched: node {leader} leads"));
                    "switched"
                }
                Some(Err(failure)) => {
                    failures.push(failure.reason());
                    "failed"
                }
                None if names.contains(&name.as_str()) => {
                    let region = session.address();
                    lines.push(format!("{name} can be switched to the region of {region}"));
                    "ready"
                }
                None => {
                    lines.push(already_active(session, name));
                    "active"
                }
            };
            let leader_id = result.as_ref().and_then(|result| result.as_ref().ok());
            brokers.push(Outcome { broker: name, state, leader_id });
        }
        await_routes(session, &leaders).await;
        let report = Report::new(Outcomes { brokers, errors: &failures });
        let report = lines.into_iter().fold(report, Report::line);
        Ok(with_failures(report, &failures))
    }

    /// The standby to ask; `None` if the broker group is active in this region.
    async fn check<'a>(
        &self,
        session: &Session,
        group: &'a Group,
    ) -> Result<Option<&'a Replica>, Failure> {
        let Some(standby) = group.standby()? else { return Ok(None) };
        self.ask(session, standby, true).await.map(|_| Some(standby))
    }

    /// Returns the new leader.
    async fn ask(
        &self,
        session: &Session,
        standby: &Replica,
        dry_run: bool,
    ) -> Result<u64, Failure> {
        let request = SwitchRequest { force: self.force, dry_run };
        let deadline = Instant::now() + RETRY_FOR;
        loop {
            let result = standby.client.clone().switch(change_request(session, request)).await;
            match result.map_err(|status| standby.failure(&status)) {
                Err(Failure::NotDone(_)) if Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                result => return result.map(|response| response.into_inner().leader_id),
            }
        }
    }
}
