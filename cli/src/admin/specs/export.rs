//! exportSpec.

use std::{collections::BTreeMap, fs, path::PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use serde_json::{Map, Value};
use yaml_rust2::{Yaml, YamlEmitter};

use super::{
    entries::{self, QUOTA_KINDS, without_defaults},
    file::{is_managed_group, is_managed_topic},
};
use crate::{
    admin::{
        brokers::quotas,
        security::users::Users,
        session::{
            Session,
            specs::{Specs, one_cluster},
        },
    },
    failure::Failure,
    output::Report,
    terminal,
};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Of this cluster; required if the NameServers know several.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// Only the names that begin with this.
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    /// Writes to this file [default: standard output].
    #[arg(short = 'f', long = "file")]
    file: Option<PathBuf>,
}

type Section = (&'static str, Map<String, Value>);

impl Export {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let session = &session.within(self.cluster.as_deref()).await?;
        let mut sections = Vec::from(self.specs(session).await?);
        sections.push(("quotas", self.quotas(session).await?));
        sections.push(("users", self.users(session).await?));
        // An empty cluster still gets a file that can be applied.
        sections.retain(|(name, entries)| !entries.is_empty() || *name == "topics");

        let texts = sections.iter().map(|(name, entries)| to_yaml(name, entries));
        let text = texts.collect::<Result<Vec<_>>>()?.join("\n\n");
        let report = Report::new(BTreeMap::from_iter(sections));
        let Some(path) = self.file else { return Ok(report.document(&text)) };
        fs::write(&path, text + "\n").with_context(|| format!("write {}", path.display()))?;
        Ok(report.line(format!("written to {}", path.display())))
    }

    async fn specs(&self, session: &Session) -> Result<[Section; 2]> {
        let brokers = one_cluster(session).await?;
        let Specs { mut topics, mut groups } = Specs::read(session).await?;
        topics.retain(|name, _| name.starts_with(&self.prefix) && is_managed_topic(name));
        groups.retain(|name, _| name.starts_with(&self.prefix) && is_managed_group(name));
        for (name, topic) in &topics {
            let mut options = topic.hosts.iter().filter_map(|host| host.options.as_ref());
            if options.any(|options| options.static_queues.is_some()) {
                terminal::warn(&format!("{name} is a static topic; its mapping is not exported"));
            }
        }
        let defaults = entries::topic_defaults();
        let topics = topics.into_iter().map(|(name, spec)| {
            (name, without_defaults(entries::topic(&spec, &brokers), &defaults).into())
        });
        let topics = topics.collect();
        let defaults = entries::group_defaults();
        let groups = groups
            .into_iter()
            .map(|(name, spec)| (name, without_defaults(entries::group(&spec), &defaults).into()));
        Ok([("topics", topics), ("consumer_groups", groups.collect())])
    }

    async fn quotas(&self, session: &Session) -> Result<Map<String, Value>> {
        let all = unless_refused("quotas", quotas::list(session).await)?;
        let mut section = Map::new();
        for (key, kind) in QUOTA_KINDS {
            let of_kind = all.iter().filter(|quota| quota.kind() == kind);
            let wanted = of_kind.filter(|quota| quota.name.starts_with(&self.prefix));
            let entries: Map<_, _> =
                wanted.map(|quota| (quota.name.clone(), entries::quota(quota).into())).collect();
            section.extend((!entries.is_empty()).then(|| (key.to_owned(), entries.into())));
        }
        Ok(section)
    }

    async fn users(&self, session: &Session) -> Result<Map<String, Value>> {
        let all = unless_refused("users", Users(session.clone()).list_if_any().await)?;
        let wanted = all.into_iter().filter(|(name, _)| name.starts_with(&self.prefix));
        Ok(wanted.map(|(name, account)| (name, entries::user(&account).into())).collect())
    }
}

/// A tenant may export its topics and consumer groups without the right to read the rest.
fn unless_refused<T>(what: &str, listed: Result<Vec<T>, Failure>) -> Result<Vec<T>, Failure> {
    match listed {
        Err(Failure::Rejected(why)) => {
            terminal::warn(&format!("{what} are not exported: {why}"));
            Ok(Vec::new())
        }
        other => other,
    }
}

fn to_yaml(name: &str, entries: &Map<String, Value>) -> Result<String> {
    let section = Map::from_iter([(name.to_owned(), entries.clone().into())]);
    let mut text = String::new();
    YamlEmitter::new(&mut text).dump(&yaml(&section.into()))?;
    Ok(text.trim_start_matches("---\n").to_owned())
}

fn yaml(value: &Value) -> Yaml {
    match value {
        Value::Null => Yaml::Null,
        Value::Bool(flag) => Yaml::Boolean(*flag),
        Value::Number(number) => Yaml::Real(number.to_string()),
        Value::String(text) => Yaml::String(text.clone()),
        Value::Array(items) => Yaml::Array(items.iter().map(yaml).collect()),
        Value::Object(entries) => {
            let mut entries: Vec<_> = entries.iter().collect();
            // A policy is easier to read with its resource first.
            entries.sort_by_key(|(key, value)| (**key != "resource" || !value.is_string(), *key));
            let pair = |(key, value): (&String, _)| (Yaml::String(key.clone()), yaml(value));
            Yaml::Hash(entries.into_iter().map(pair).collect())
        }
    }
}
