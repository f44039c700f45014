//! exportMetadata, exportConfigs.

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use proto::admin::{LimitedKind, ListAttributesRequest};
use serde_json::{Value, json};

use crate::{
    admin::{
        brokers::{broker_config, quotas},
        consumers::consumer_group,
        session::Session,
        topics::{dedup, queue_counts, topic, unread},
    },
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Writes to this file, or to metadata.json in this directory [default: standard output].
    #[arg(short = 'f', long = "filePath")]
    path: Option<PathBuf>,
}

impl Export {
    /// Topics, consumer groups and quotas, as JSON.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topics = topic::list(session).await?;
        let groups = consumer_group::all_settings(session).await?;
        let quotas = quotas::list_quotas(session).await?;
        let mut all = json!({
            "topics": topics.json()["topics"],
            "groups": groups,
            "quotas": quotas.json()["quotas"],
        });
        add_attributes(session, &mut all).await?;
        add_host_settings(session, &mut all).await?;
        let Some(path) = self.path else {
            return Ok(Report::new(all.clone()).document(&format!("{all:#}")));
        };
        if path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            std::fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        }
        let path = if path.is_dir() { path.join("metadata.json") } else { path };
        let text = format!("{all:#}\n");
        std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
        let count = |key: &str| all[key].as_array().map_or(0, Vec::len);
        let summary = format!(
            "{} topics, {} consumer groups and {} quotas written to {}",
            count("topics"),
            count("groups"),
            count("quotas"),
            path.display()
        );
        Ok(Report::new(all).line(summary))
    }
}

/// Adds the deduplication and `expire_unread` to the topics that have them.
async fn add_host_settings(session: &Session, all: &mut Value) -> Result<()> {
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for host in queue_counts::list(session, "").await? {
        by_name.entry(host.topic.clone()).or_default().push(host);
    }

    for entry in all["topics"].as_array_mut().into_iter().flatten() {
        let Some(hosts) = entry["name"].as_str().and_then(|name| by_name.get(name)) else {
            continue;
        };
        if let Some(settings) =
            hosts.iter().rev().find_map(|host| host.keys.as_ref()?.deduplication.as_ref())
        {
            entry["dedup"] = dedup::as_json(settings);
        }
        // The file has one value for all broker groups, and an import must not widen a loss.
        if hosts.iter().all(unread::expires) {
            entry["expire_unread"] = true.into();
        }
    }
    Ok(())
}

/// Adds the lite and priority attributes to the topics and groups that have any.
async fn add_attributes(session: &Session, all: &mut Value) -> Result<()> {
    let request = ListAttributesRequest::default();
    let listed = session.partial(request);
    let listed = listed.await?;
    Failure::of(listed.error)?;

    for (kind, list, key) in
        [(LimitedKind::Topic, "topics", "name"), (LimitedKind::Group, "groups", "group")]
    {
        let set = listed
            .attributes
            .iter()
            .filter(|attribute| attribute.kind() == kind && !attribute.values.is_empty());
        let by_name: BTreeMap<_, _> =
            set.map(|attribute| (attribute.name.as_str(), &attribute.values)).collect();
        for entry in all[list].as_array_mut().into_iter().flatten() {
            if let Some(values) = entry[key].as_str().and_then(|name| by_name.get(name)) {
                entry["attributes"] = json!(BTreeMap::from_iter(*values));
            }
        }
    }
    Ok(())
}

#[derive(Debug, Args)]
pub(crate) struct Configs {
    #[command(flatten)]
    settings: broker_config::Get,
    /// Writes configs.json in this directory [default: standard output].
    #[arg(short = 'f', long = "filePath")]
    directory: Option<PathBuf>,
}

impl Configs {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let settings = self.settings.run(session).await?;
        if let Some(why) = settings.failure() {
            anyhow::bail!("nothing was exported: {why}");
        }
        let report = Report::new(settings.json().clone());
        let text = format!("{:#}", settings.json());
        let Some(directory) = self.directory else { return Ok(report.document(&text)) };
        let path = directory.join("configs.json");
        std::fs::create_dir_all(&directory)
            .and_then(|()| std::fs::write(&path, text + "\n"))
            .with_context(|| format!("write {}", path.display()))?;
        Ok(report.line(format!("settings written to {}", path.display())))
    }
}
