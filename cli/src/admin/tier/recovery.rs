//! skipTierObject and adoptTierObjects.

use anyhow::Result;
use clap::Args;
use proto::admin::{AdoptTierObjectsRequest, DamagedObject};
use serde::Serialize;

use super::{damage, skip_missing};
use crate::{
    admin::{
        session::{Session, nodes::BrokerArg},
        ui::confirmation::Confirmation,
    },
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Skip {
    #[command(flatten)]
    of: BrokerArg,
    /// The object's name as verifyTier shows it, or its URL.
    #[arg(long = "object", value_name = "NAME", required_unless_present = "all_missing")]
    object: Option<String>,
    /// Every object that verifyTier --quick finds missing or truncated, as after the loss of a bucket.
    #[arg(long = "allMissing", conflicts_with = "object")]
    all_missing: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Skipped<'a> {
    broker: &'a str,
    #[serde(with = "damage::ObjectFields")]
    object: &'a DamagedObject,
}

impl Skip {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = self.of.broker.to_string();
        let Some(name) = self.object.filter(|_| !self.all_missing) else {
            return skip_missing::run(session, &broker, &self.confirmation).await;
        };
        self.confirmation
            .get(&format!("let all consumers skip the unreadable messages of {name}"))?;
        let object = damage::skip(session, &broker, &name).await?;
        let report = Report::new(Skipped { broker: &broker, object: &object });
        Ok(damage::describe(report, &object))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Adopt {
    #[command(flatten)]
    of: BrokerArg,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Adopted<'a> {
    broker: &'a str,
    directories: &'a [String],
}

impl Adopt {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = self.of.broker.to_string();
        self.confirmation.get(&format!(
            "let {broker} delete objects of the broker group that it was restored from, which must never run again"
        ))?;
        let request = AdoptTierObjectsRequest { broker_name: broker.clone() };
        let response = session.partial_long(request).await?;
        Failure::of(response.error)?;
        let directories = response.directories;
        let report = Report::new(Adopted { broker: &broker, directories: &directories });
        Ok(report.line(if directories.is_empty() {
            format!("{broker} already owns all its objects")
        } else {
            format!("{broker} now owns {}", directories.join(", "))
        }))
    }
}
