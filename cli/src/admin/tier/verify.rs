//! verifyTier.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use proto::admin::{DamagedObject, VerifyTierRequest, error::Cause};
use serde::Serialize;

use super::{
    damage,
    selection::{Errors, Results, Selection},
};
use crate::{
    admin::{session::Session, ui::progress},
    failure::{CausedFailure, Failure},
    output::{Report, Rows},
};

/// How long [`first_findings`] looks.
const FIRST_FINDINGS_TIME: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
pub(crate) struct Verify {
    #[command(flatten)]
    selection: Selection,
    /// Reads only the index of each object, which finds missing and truncated ones.
    #[arg(long = "quick")]
    quick: bool,
}

/// The sum of the pages that one broker group has verified.
#[derive(Default, Serialize)]
pub(super) struct Findings {
    broker: String,
    complete: bool,
    objects: u64,
    bytes: u64,
    messages: u64,
    #[serde(serialize_with = "damage::serialize_all")]
    pub(super) damaged: Vec<DamagedObject>,
}

impl Verify {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let brokers = self.selection.brokers(session).await?;
        let mut rows = Rows::new(["broker", "objects", "size", "messages", "missing or corrupt"]);
        let mut totals = Vec::new();
        let mut errors = Errors::default();
        let counter = progress::counter("objects verified");
        for broker in brokers {
            let mut total = Findings { broker: broker.clone(), ..Default::default() };
            let request = VerifyTierRequest {
                broker_name: broker.clone(),
                topic: self.selection.topic(),
                quick: self.quick,
                ..Default::default()
            };
            if let Err(caused) = verify(session, request, &mut total, &counter).await {
                errors.push(&broker, &Failure::from(caused));
            }

            let unavailable = total.damaged.iter().filter(|object| object.is_unavailable).count();
            let note = if total.complete && unavailable == 0 { "" } else { " (incomplete)" };
            rows.push([
                broker,
                total.objects.to_string(),
                HumanBytes(total.bytes).to_string(),
                total.messages.to_string(),
                format!("{}{note}", total.damaged.len() - unavailable),
            ]);
            totals.push(total);
        }
        counter.finish_and_clear();

        let damaged = || totals.iter().flat_map(|total| &total.damaged);
        let report = Report::new(Results { brokers: &totals, errors: &errors }).rows(rows);
        let report = damaged().fold(report, damage::describe);
        let unavailable = damaged().filter(|object| object.is_unavailable).count();
        Ok(errors.add_to(match damaged().filter(|object| !object.skipped).count() - unavailable {
            0 if unavailable == 0 => report,
            0 => report.not_done(format!("objects that the store refuses: {unavailable}")),
            count => report.failing(format!("missing or corrupt objects: {count}")),
        }))
    }
}

/// Lines that name the objects that a broker group's store lacks, as far as a short check finds
/// them. None without tiered storage.
pub(crate) async fn first_findings(session: &Session, broker: &str) -> Vec<String> {
    let request =
        VerifyTierRequest { broker_name: broker.to_owned(), quick: true, ..Default::default() };
    let mut total = Findings::default();
    let hidden = ProgressBar::hidden();
    let verifying = verify(session, request, &mut total, &hidden);
    let result = tokio::time::timeout(FIRST_FINDINGS_TIME, verifying).await;
    total.damaged.retain(|object| !object.skipped);
    let found = total.damaged.iter().fold(Report::default(), damage::describe);
    let mut lines: Vec<String> = found.text().lines().map(str::to_owned).collect();
    match result {
        Ok(Ok(())) => {}
        Ok(Err(caused)) if caused.is_rejected(Cause::TierNotSet) => {}
        Ok(Err(CausedFailure { failure, .. })) => {
            lines.push(format!("{broker}: its tiered objects were not checked: {failure}"));
        }
        Err(_) => lines.push(format!(
            "{broker}: {} tiered objects were checked; run verifyTier --quick for all of them",
            total.objects
        )),
    }
    lines
}

/// Adds each page to `total`, so that an error loses no finding.
pub(super) async fn verify(
    session: &Session,
    mut request: VerifyTierRequest,
    total: &mut Findings,
    counter: &ProgressBar,
) -> Result<(), CausedFailure> {
    loop {
        let page = session.partial_long(request.clone()).await?;
        CausedFailure::of(page.error)?;
        counter.inc(page.objects);
        total.objects += page.objects;
        total.bytes += page.bytes;
        total.messages += page.messages;
        total.damaged.extend(page.damaged);
        if page.next.is_empty() {
            total.complete = true;
            return Ok(());
        }
        request.cursor = page.next;
    }
}
