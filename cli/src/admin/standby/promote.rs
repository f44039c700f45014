//! promoteStandby.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use clap::Args;
use futures::future::join_all;
use proto::standby_rpc::{GetStatusRequest, GetStatusResponse};
use serde::Serialize;

use super::groups::{
    Group, Replica, Selection, all_or_none, already_active, await_routes, with_failures,
};
use super::status::{LossOutput, limit_notes, loss_rows, problem, push_loss};
use super::takeover::{Takeover, any_replica};
use crate::admin::session::Session;
use crate::admin::tier::verify::first_findings;
use crate::admin::ui::confirmation::Confirmation;
use crate::failure::Failure;
use crate::output::Report;

#[derive(Debug, Args)]
pub(crate) struct Promote {
    #[command(flatten)]
    selection: Selection,
    /// Proceeds although the other region has a leader, or is to go on by the rule for two active regions.
    #[arg(long)]
    force: bool,
    /// Makes the checks and shows the loss, and promotes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// A broker group that has passed the checks.
struct Plan<'a> {
    group: &'a Group,
    /// The standby to ask, and its status after the checks.
    standby: Replica,
    status: GetStatusResponse,
}

#[derive(Serialize)]
struct Promotions<'a> {
    brokers: Vec<Promotion<'a>>,
    tier_findings: &'a [String],
    left_behind: &'a [&'a str],
}

#[derive(Serialize)]
struct Promotion<'a> {
    broker: &'a str,
    loss: Option<LossOutput>,
    limit_warnings: Vec<String>,
    leader_id: Option<&'a u64>,
    error: Option<&'a str>,
}

impl Promote {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let groups = self.selection.groups(session).await?;
        let mut left_behind = super::missing::selected(session, &self.selection).await?;

        // A broker group without a standby cannot be saved, which must not keep the others down.
        let mut checked = Vec::new();
        let mut checks = Vec::new();
        let candidates = groups.iter().filter(|group| !left_behind.contains_key(&group.name));
        let checking = candidates.map(async |group| (group, self.check(session, group).await));
        for (group, check) in join_all(checking).await {
            match check {
                Err(Failure::NotDone(cause)) if group.are_standbys_down() => {
                    left_behind.insert(group.name.clone(), cause);
                }
                check => {
                    checked.push(group);
                    checks.push(check);
                }
            }
        }
        if checks.is_empty() {
            bail!(Failure::NotDone(format!("nothing was changed. {}", causes(&left_behind))));
        }

        let plans = all_or_none(checks)?.into_iter().flatten().collect();
        self.promote(session, &checked, plans, &left_behind).await
    }

    /// `left_behind` has the cause for each broker group that cannot be promoted.
    async fn promote(
        &self,
        session: &Session,
        groups: &[&Group],
        plans: Vec<Plan<'_>>,
        left_behind: &BTreeMap<String, String>,
    ) -> Result<Report> {
        let names = Vec::from_iter(left_behind.keys().map(String::as_str));
        let incomplete = (!names.is_empty())
            .then(|| format!("{} cannot be promoted: {}", names.join(", "), causes(left_behind)));
        let finish = |report: Report, failures: &[&str]| {
            let failures = Vec::from_iter(failures.iter().copied().chain(incomplete.as_deref()));
            Ok(with_failures(report, &failures))
        };

        let brokers = outcomes(&plans, &[]);
        let mut preview =
            Report::new(Promotions { brokers, tier_findings: &[], left_behind: &names });
        if !plans.is_empty() {
            preview = describe(preview, &plans);
        }
        for name in &names {
            preview = preview.line(format!("{name} has no standby, and is left behind"));
        }
        for group in
            groups.iter().filter(|group| plans.iter().all(|plan| plan.group.name != group.name))
        {
            preview = preview.line(already_active(session, &group.name));
        }
        if plans.len() < groups.len() {
            preview = preview.line(
                "An active broker group is left as it is. If the other region was resumed or has \
                 served meanwhile, run resumeRegion here, or that region may take over.",
            );
        }
        if plans.is_empty() {
            return finish(preview, &[]);
        }
        if self.dry_run {
            let subject = if names.is_empty() { "The checks" } else { "The checks of the others" };
            let text = format!("{subject} have passed. Nothing was promoted.");
            return finish(preview.line(text), &[]);
        }

        if !self.confirmation.is_given() {
            crate::terminal::show(&preview.text());
        }
        self.confirmation.get("Promote the standbys, and give up what they lack")?;

        let promotions =
            plans.iter().map(|plan| self.takeover(false).ask(session, plan.group, &plan.standby));
        let leaders: Vec<Result<u64, Failure>> = join_all(promotions).await;
        let mut promoted = Vec::new();
        let mut failures = Vec::new();
        for (plan, leader) in plans.iter().zip(&leaders) {
            match leader {
                Ok(leader) => promoted.push((plan.group.name.as_str(), *leader)),
                Err(failure) => failures.push(failure.reason()),
            }
        }
        await_routes(session, &promoted).await;
        let tier = join_all(promoted.iter().map(|(name, _)| first_findings(session, name))).await;
        let tier: Vec<String> = tier.into_iter().flatten().collect();

        let brokers = outcomes(&plans, &leaders);
        let mut report =
            Report::new(Promotions { brokers, tier_findings: &tier, left_behind: &names });
        if self.confirmation.is_given() {
            report = report.document(&preview.text());
        }
        for (name, leader) in promoted {
            report = report.line(format!("{name} is promoted: node {leader} leads"));
        }
        finish(tier.into_iter().fold(report, Report::line), &failures)
    }

    /// `None` if the broker group is active in this region.
    async fn check<'a>(
        &self,
        session: &Session,
        group: &'a Group,
    ) -> Result<Option<Plan<'a>>, Failure> {
        let standby = match group.standby() {
            Ok(Some(standby)) => standby.clone(),
            Ok(None) => return Ok(None),
            // The replicas know best: this region may hold half of a switch, or be active after all.
            Err(_) => any_replica(session, group).await?,
        };
        let leader = self.takeover(true).ask(session, group, &standby).await?;
        if leader != 0 {
            return Ok(None);
        }

        let request = session.operator.request(GetStatusRequest::default());
        let status = standby.client.clone().get_status(request).await;
        let status = status.map_err(|status| standby.failure(&status))?.into_inner();
        Ok(Some(Plan { group, standby, status }))
    }

    fn takeover(&self, dry_run: bool) -> Takeover {
        Takeover { resumes: false, force: self.force, dry_run }
    }
}

fn causes(left_behind: &BTreeMap<String, String>) -> String {
    Vec::from_iter(left_behind.values().map(String::as_str)).join(". ")
}

fn describe(report: Report, plans: &[Plan<'_>]) -> Report {
    let mut rows = loss_rows();
    plans.iter().for_each(|plan| push_loss(&mut rows, &plan.status));
    let problems = plans.iter().flat_map(|plan| {
        plan.status.standbys.iter().filter_map(|standby| problem(&plan.group.name, standby))
    });
    let limits = plans.iter().flat_map(|plan| limit_notes(&plan.status));
    let report = problems.chain(limits).fold(report.rows(rows), Report::line);
    report.line("Whatever the other region acknowledged after these times may be missing.")
}

/// Without `leaders`, nothing was promoted.
fn outcomes<'a>(plans: &[Plan<'a>], leaders: &'a [Result<u64, Failure>]) -> Vec<Promotion<'a>> {
    let outcomes = plans.iter().enumerate().map(|(number, plan)| Promotion {
        broker: &plan.group.name,
        loss: plan.status.loss.map(LossOutput::from),
        limit_warnings: limit_notes(&plan.status),
        leader_id: leaders.get(number).and_then(|result| result.as_ref().ok()),
        error: leaders.get(number).and_then(|result| result.as_ref().err()).map(Failure::reason),
    });
    outcomes.collect()
}
