//! exportMetadata, exportConfigs.

use std::{collections::BTreeMap, ops::Not, path::PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proto::admin::{LimitedKind, ListAttributesRequest};
use proto::lite::AttributeMap;
use serde::Serialize;
use serde_json::Value;

use crate::{
    admin::{
        brokers::{
            broker_config,
            outputs::NodeErrors,
            quotas::{self, QuotaEntry},
        },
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

#[derive(Serialize)]
struct File {
    topics: Vec<Entry>,
    groups: Vec<Entry>,
    quotas: Vec<QuotaEntry>,
}

/// A topic or a consumer group as its own commands print it, with the settings that they omit.
#[derive(Default, Serialize)]
struct Entry {
    #[serde(flatten)]
    settings: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<AttributeMap>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dedup: Option<Value>,
    #[serde(skip_serializing_if = "Not::not")]
    expire_unread: bool,
}

fn entries(list: impl Serialize) -> Result<Vec<Entry>> {
    let list: Vec<Value> = serde_json::from_value(serde_json::to_value(list)?)?;
    Ok(list.into_iter().map(|settings| Entry { settings, ..Entry::default() }).collect())
}

/// The text goes through a `Value`, which sorts the keys as in the output of `--json`.
fn pretty(output: impl Serialize) -> Result<String> {
    Ok(format!("{:#}", serde_json::to_value(output)?))
}

impl Export {
    /// Topics, consumer groups and quotas, as JSON.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut all = File {
            topics: entries(&topic::list(session).await?.json()["topics"])?,
            groups: entries(consumer_group::all_settings(session).await?)?,
            quotas: quotas::list(session).await?.into_iter().map(quotas::entry).collect(),
        };
        add_attributes(session, &mut all).await?;
        add_host_settings(session, &mut all.topics).await?;

        let report = Report::new(&all);
        let text = pretty(&all)?;
        let Some(path) = self.path else {
            return Ok(report.document(&text));
        };
        if path.as_os_str().as_encoded_bytes().ends_with(b"/") {
            std::fs::create_dir_all(&path).with_context(|| format!("create {}", path.display()))?;
        }
        let path = if path.is_dir() { path.join("metadata.json") } else { path };
        std::fs::write(&path, text + "\n").with_context(|| format!("write {}", path.display()))?;
        Ok(report.line(format!(
            "{} topics, {} consumer groups and {} quotas written to {}",
            all.topics.len(),
            all.groups.len(),
            all.quotas.len(),
            path.display()
        )))
    }
}

/// Adds the deduplication and `expire_unread` to the topics that have them.
async fn add_host_settings(session: &Session, topics: &mut [Entry]) -> Result<()> {
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for host in queue_counts::list(session, "").await? {
        by_name.entry(host.topic.clone()).or_default().push(host);
    }

    for entry in topics {
        let Some(hosts) = entry.settings["name"].as_str().and_then(|name| by_name.get(name)) else {
            continue;
        };
        let dedup = hosts.iter().rev().find_map(|host| host.keys.as_ref()?.deduplication.as_ref());
        entry.dedup = dedup.map(dedup::as_json).map(serde_json::to_value).transpose()?;
        // The file has one value for all broker groups, and an import must not widen a loss.
        entry.expire_unread = hosts.iter().all(unread::expires);
    }
    Ok(())
}

/// Adds the lite and priority attributes to the topics and groups that have any.
async fn add_attributes(session: &Session, all: &mut File) -> Result<()> {
    let listed = session.partial(ListAttributesRequest::default()).await?;
    Failure::of(listed.error)?;

    let set = listed.attributes.iter().filter(|attribute| !attribute.values.is_empty());
    let by_name: BTreeMap<_, _> =
        set.map(|one| ((one.kind(), one.name.as_str()), &one.values)).collect();
    let values = |kind, name: &Value| by_name.get(&(kind, name.as_str()?)).copied().cloned();
    for topic in &mut all.topics {
        topic.attributes = values(LimitedKind::Topic, &topic.settings["name"]);
    }
    for group in &mut all.groups {
        group.attributes = values(LimitedKind::Group, &group.settings["group"]);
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
        let mut errors = NodeErrors::default();
        let settings = self.settings.fetch(session, &mut errors).await?;
        ensure!(errors.0.is_empty(), "nothing was exported: {}", errors.0.join("; "));

        let report = Report::new(&settings);
        let text = pretty(&settings)?;
        let Some(directory) = self.directory else { return Ok(report.document(&text)) };
        let path = directory.join("configs.json");
        std::fs::create_dir_all(&directory)
            .and_then(|()| std::fs::write(&path, text + "\n"))
            .with_context(|| format!("write {}", path.display()))?;
        Ok(report.line(format!("settings written to {}", path.display())))
    }
}
