//! verifyTier.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use indicatif::{HumanBytes, ProgressBar};
use proto::admin::{VerifyTierRequest, VerifyTierResponse, error::Cause};
use serde_json::{Value, json};

use super::{
    damage,
    selection::{Errors, Selection},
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

impl Verify {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let brokers = self.selection.brokers(session).await?;
        let mut rows = Rows::new(["broker", "objects", "size", "messages", "missing or corrupt"]);
        let mut json = Vec::new();
        let mut damaged = Vec::new();
        let mut errors = Errors::default();
        let counter = progress::counter("objects verified");
        for broker in brokers {
            let mut total = VerifyTierResponse::default();
            let request = VerifyTierRequest {
                broker_name: broker.clone(),
                topic: self.selection.topic(),
                quick: self.quick,
                ..Default::default()
            };
            let result = verify(session, request, &mut total, &counter).await;
            json.push(json!({
                "broker": broker,
                "complete": result.is_ok(),
                "objects": total.objects,
                "bytes": total.bytes,
                "messages": total.messages,
                "damaged": total.damaged.iter().map(damage::json).collect::<Value>(),
            }));
            let unavailable = total.damaged.iter().filter(|object| object.is_unavailable).count();
            let note = if result.is_ok() && unavailable == 0 { "" } else { " (incomplete)" };
            rows.push([
                broker.clone(),
                total.objects.to_string(),
                HumanBytes(total.bytes).to_string(),
                total.messages.to_string(),
                format!("{}{note}", total.damaged.len() - unavailable),
            ]);
            damaged.extend(total.damaged);
            if let Err(failure) = result {
                errors.push(&broker, &failure);
            }
        }
        counter.finish_and_clear();
        let report = Report::new(json!({ "brokers": json, "errors": errors.json() })).rows(rows);
        let report = damaged.iter().fold(report, damage::describe);
        let unavailable = damaged.iter().filter(|object| object.is_unavailable).count();
        Ok(errors.add_to(
            match damaged.iter().filter(|object| !object.skipped).count() - unavailable {
                0 if unavailable == 0 => report,
                0 => report.not_done(format!("objects that the store refuses: {unavailable}")),
                count => report.failing(format!("missing or corrupt objects: {count}")),
            },
        ))
    }
}

/// Lines that name the objects that a broker group's store lacks, as far as a short check finds
/// them. None without tiered storage.
pub(crate) async fn first_findings(session: &Session, broker: &str) -> Vec<String> {
    let request =
        VerifyTierRequest { broker_name: broker.to_owned(), quick: true, ..Default::default() };
    let mut total = VerifyTierResponse::default();
    let hidden = ProgressBar::hidden();
    let verifying = verify_with_cause(session, request, &mut total, &hidden);
    let result = tokio::time::timeout(FIRST_FINDINGS_TIME, verifying).await;
    let found = total
        .damaged
        .iter()
        .filter(|object| !object.skipped)
        .fold(Report::default(), damage::describe);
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
    request: VerifyTierRequest,
    total: &mut VerifyTierResponse,
    counter: &ProgressBar,
) -> Result<(), Failure> {
    Ok(verify_with_cause(session, request, total, counter).await?)
}

async fn verify_with_cause(
    session: &Session,
    mut request: VerifyTierRequest,
    total: &mut VerifyTierResponse,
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
            return Ok(());
        }
        request.cursor = page.next;
    }
}
