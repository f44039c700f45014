//! resumeRegion.

use anyhow::Result;
use clap::Args;
use futures::future::join_all;

use super::groups::{
    Group, Outcomes, Replica, Selection, all_or_none, await_routes, with_failures,
};
use super::takeover::{Takeover, any_replica};
use crate::admin::brokers::outputs::Leader;
use crate::admin::session::Session;
use crate::admin::ui::confirmation::Confirmation;
use crate::failure::Failure;
use crate::output::Report;

#[derive(Debug, Args)]
pub(crate) struct Resume {
    #[command(flatten)]
    selection: Selection,
    /// Proceeds although the other region has a leader, or is to go on by the rule for two active regions.
    #[arg(long)]
    force: bool,
    /// Makes the checks, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Resume {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let groups = self.selection.groups(session).await?;
        super::missing::check(session, &self.selection, &groups).await?;
        let checks = groups.iter().map(|group| self.check(session, group));
        let replicas = all_or_none(join_all(checks).await)?;

        let names: Vec<&str> = groups.iter().map(|group| group.name.as_str()).collect();
        let subject = format!("{} in the region of {}", names.join(", "), session.address());
        if self.dry_run {
            let brokers = names.iter().map(|broker| Leader { broker, leader_id: None }).collect();
            let report = Report::new(Outcomes { brokers, errors: &[] });
            return Ok(
                report.line(format!("The checks have passed for {subject}. Nothing was changed."))
            );
        }
        self.confirmation.get(&format!(
            "Go on with {subject}, without the messages that only the other region has"
        ))?;

        let takeover = Takeover { resumes: true, force: self.force, dry_run: false };
        let requests = groups
            .iter()
            .zip(&replicas)
            .map(|(group, replica)| takeover.ask(session, group, replica));
        let results = join_all(requests).await;

        let mut brokers = Vec::new();
        let mut leaders = Vec::new();
        let mut failures = Vec::new();
        for (name, result) in names.into_iter().zip(&results) {
            brokers.push(Leader { broker: name, leader_id: result.as_ref().ok().copied() });
            match result {
                Ok(leader) => leaders.push((name, *leader)),
                Err(failure) => failures.push(failure.reason()),
            }
        }
        await_routes(session, &leaders).await;

        let mut report = Report::new(Outcomes { brokers, errors: &failures });
        for (name, leader) in leaders {
            report = report.line(format!("{name} is resumed: node {leader} leads"));
        }
        Ok(with_failures(report, &failures))
    }

    /// Returns the replica to ask.
    async fn check(&self, session: &Session, group: &Group) -> Result<Replica, Failure> {
        let replica = any_replica(session, group).await?;
        let dry_run = Takeover { resumes: true, force: self.force, dry_run: true };
        dry_run.ask(session, group, &replica).await?;
        Ok(replica)
    }
}
