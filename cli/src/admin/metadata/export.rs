//! exportMetadata, exportConfigs.

use std::{collections::BTreeMap, ops::Not, path::PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use proto::admin::{LimitedKind, ListAttributesRequest};
use proto::lite::AttributeMap;
use serde::Serialize;

use crate::{
    admin::{
        brokers::{
            broker_config,
            outputs::NodeErrors,
            quotas::{self, QuotaEntry},
        },
        consumers::consumer_group::{self, GroupSettings},
        session::Session,
        topics::{
            dedup::DedupSettings,
            queue_counts,
            topic::{self, Overview},
            unread,
        },
    },
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Writes to this file, or to metadata.json in this directory [default: standard output].
    #[arg(short = 'f', long = "filePath")]
    path: Option<PathBuf>,
}

#[derive(Serialize)]
struct File<'a> {
    topics: Vec<TopicEntry<'a>>,
    groups: Vec<GroupEntry<'a>>,
    quotas: Vec<QuotaEntry>,
}

/// A topic as `topicList` prints it, with the settings that that omits.
#[derive(Serialize)]
struct TopicEntry<'a> {
    #[serde(flatten)]
    overview: Overview,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<&'a AttributeMap>,
    #[serde(skip_serializing_if = "Option::is_none")]
    dedup: Option<DedupSettings<'a>>,
    #[serde(skip_serializing_if = "Not::not")]
    expire_unread: bool,
}

#[derive(Serialize)]
struct GroupEntry<'a> {
    #[serde(flatten)]
    settings: GroupSettings,
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<&'a AttributeMap>,
}

/// The text goes through a `Value`, which sorts the keys as in the output of `--json`.
fn pretty(output: impl Serialize) -> Result<String> {
    Ok(format!("{:#}", serde_json::to_value(output)?))
}

impl Export {
    /// Topics, consumer groups and quotas, as JSON.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topics = topic::overviews(session).await?;
        let groups = consumer_group::all_settings(session).await?;
        let quotas = quotas::list(session).await?.into_iter().map(quotas::entry).collect();

        let listed = session.call(ListAttributesRequest::default()).await?.attributes;
        let set = listed.iter().filter(|one| !one.values.is_empty());
        let attributes: BTreeMap<_, _> =
            set.map(|one| ((one.kind(), one.name.clone()), &one.values)).collect();

        let mut hosts = BTreeMap::<_, Vec<_>>::new();
        for host in queue_counts::list(session, "").await? {
            hosts.entry(host.topic.clone()).or_default().push(host);
        }

        let topic_entry = |overview: Overview| {
            let hosts = hosts.get(&overview.name).map_or(&[][..], Vec::as_slice);
            let dedup =
                hosts.iter().rev().find_map(|host| host.keys.as_ref()?.deduplication.as_ref());
            TopicEntry {
                attributes: attributes.get(&(LimitedKind::Topic, overview.name.clone())).copied(),
                dedup: dedup.map(DedupSettings::of),
                // The file has one value for all broker groups, and an import must not widen a loss.
                expire_unread: !hosts.is_empty() && hosts.iter().all(unread::expires),
                overview,
            }
        };
        let group_entry = |settings: GroupSettings| GroupEntry {
            attributes: attributes.get(&(LimitedKind::Group, settings.group.clone())).copied(),
            settings,
        };
        let all = File {
            topics: topics.into_iter().map(topic_entry).collect(),
            groups: groups.into_iter().map(group_entry).collect(),
            quotas,
        };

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
