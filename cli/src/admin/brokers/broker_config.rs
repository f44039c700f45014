//! getBrokerConfig, updateBrokerConfig.

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::admin::{ConfigEntry, LiveSetting, PreviewRetentionRequest, change_request::Change};
use serde::Serialize;

use super::name_server_lists::{self, KEY as NAME_SERVERS};
use super::node_config::config;
use super::outputs::{NodeErrors, Nodes};
use crate::{
    admin::{
        session::{
            Session, change,
            nodes::{BrokerSelector, Node},
        },
        topics::{
            retention::{self, Preview},
            unread,
        },
        ui::confirmation::Confirmation,
    },
    failure::Failure,
    output::{Report, Rows},
    terminal,
};

const NAME_SERVERS_ADVICE: &str = "put the list into each broker's settings too. Take a removed \
    NameServer out of the clients' lists and stop it: its routes are no longer updated";

/// RocketMQ's keys for the live settings whose values are written the same way.
const ROCKETMQ_KEYS: [(&str, &str); 5] = [
    ("namesrvAddr", NAME_SERVERS),
    ("autoCreateTopicEnable", "auto_create_topics"),
    ("defaultTopicQueueNums", "auto_create_queues"),
    ("maxTransferCountOnMessageInMemory", "remoting.max_pull_messages"),
    ("transactionCheckMax", "transaction.check_max"),
];

fn our_key(key: String) -> String {
    let known = ROCKETMQ_KEYS.into_iter().find(|(theirs, _)| key.eq_ignore_ascii_case(theirs));
    known.map_or(key, |(_, ours)| ours.to_owned())
}

#[derive(Debug, Args)]
pub(crate) struct Get {
    #[command(flatten)]
    of: BrokerSelector,
    /// Only this setting.
    #[arg(short = 'k', long = "key")]
    key: Option<String>,
    /// Only settings that differ from the default.
    #[arg(long = "changed")]
    changed: bool,
}

#[derive(Serialize)]
pub(crate) struct NodeSettings {
    #[serde(skip)]
    title: String,
    broker: String,
    node_id: u64,
    address: String,
    settings: Vec<Setting>,
}

#[derive(Serialize)]
struct Setting {
    key: String,
    value: String,
    origin: String,
    live: bool,
    meaning: String,
}

impl Get {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut errors = NodeErrors::default();
        let fetched = self.fetch(session, &mut errors).await?;

        let mut report = Report::new(&fetched);
        for node in fetched.nodes {
            let mut rows = Rows::new(["key", "value", "origin", "live"]);
            for Setting { key, value, origin, live, .. } in node.settings {
                rows.push([key, value, origin, if live { "yes" } else { "" }.to_owned()]);
            }
            report = report.line(node.title).rows(rows);
        }
        Ok(errors.add_to(report))
    }

    pub(crate) async fn fetch(
        self,
        session: &Session,
        errors: &mut NodeErrors,
    ) -> Result<Nodes<NodeSettings>> {
        let wanted_key = self.key.map(our_key);
        let selected = self.of.nodes(session).await?;
        let responses = join_all(selected.iter().map(|node| config(session, node))).await;

        let mut nodes = Vec::new();
        for (node, response) in selected.into_iter().zip(responses) {
            let Some(response) = errors.check(&node, response) else { continue };
            let mut settings = Vec::new();
            for ConfigEntry { key, value, origin, live, meaning } in response.entries {
                settings.push(Setting { key, value, origin, live, meaning });
            }

            if let Some(key) = &wanted_key {
                settings.retain(|setting| setting.key == *key);
                if settings.is_empty() {
                    let why = format!("there is no setting {key}; getBrokerConfig lists all");
                    return Err(Failure::Rejected(why).into());
                }
            }
            settings.retain(|setting| !self.changed || setting.origin != "default");

            let title = node.title();
            let Node { broker, node_id, address, .. } = node;
            nodes.push(NodeSettings { title, broker, node_id, address, settings });
        }
        Ok(Nodes { nodes })
    }
}

#[derive(Debug, Args)]
pub(crate) struct Update {
    #[command(flatten)]
    of: BrokerSelector,
    /// A setting that getBrokerConfig shows as live.
    #[arg(short = 'k', long = "key")]
    key: String,
    /// New value, written as in the configuration file.
    #[arg(short = 'v', long = "value", required_unless_present = "own", conflicts_with = "own")]
    value: Option<String>,
    /// Resets the setting to each node's startup value.
    #[arg(long = "own")]
    own: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Updated<'a> {
    done: &'a str,
    key: &'a str,
    value: Option<&'a str>,
    brokers: &'a [String],
}

impl Update {
    /// The setting takes effect on each replica when it applies the change, and survives restarts.
    pub(crate) async fn run(mut self, session: &Session) -> Result<Report> {
        self.key = our_key(self.key);
        let value = self.value.as_deref();
        let brokers = self.of.brokers(session).await?;
        let setting = |broker: &String| LiveSetting {
            key: self.key.clone(),
            value: self.value.clone(),
            broker_name: broker.clone(),
            version: 0,
        };
        let settings: Vec<_> = brokers.iter().map(setting).collect();
        let limit = retention::describe_setting(&self.key, value);
        if let Some(limit) = &limit {
            let request = |setting: &LiveSetting| PreviewRetentionRequest {
                setting: Some(setting.clone()),
                ..Default::default()
            };
            let preview = Preview::of(session, settings.iter().map(request).collect()).await;
            preview.confirm(limit, "updateBrokerConfig with a higher value", &self.confirmation)?;
        }

        // The access point may not list them afterwards.
        let changes_name_servers = self.key == NAME_SERVERS;
        let nodes = if changes_name_servers { self.of.nodes(session).await? } else { Vec::new() };
        for (done, setting) in settings.into_iter().enumerate() {
            let changed = change::change(session, Change::PutLiveSetting(setting)).await;
            if changed.is_err() && done > 0 {
                let changed_on = brokers[..done].join(", ");
                terminal::warn(&format!("{} was changed on {changed_on}", self.key));
            }
            changed?;
        }
        for warning in name_server_lists::warnings(session, &nodes).await {
            terminal::warn(&warning);
        }

        let summary = match &self.value {
            Some(value) => format!("{} = {value}", self.key),
            None => format!("{} is reset to each node's startup value", self.key),
        };
        let output = Updated { done: "updated", key: &self.key, value, brokers: &brokers };
        let report = Report::new(output).line(format!("{summary}, on {}", brokers.join(", ")));
        let sets_name_servers = changes_name_servers && self.value.is_some();
        let advice = sets_name_servers.then(|| NAME_SERVERS_ADVICE.to_owned());
        let mut of_unread = unread::describe_setting(&self.key, value);
        of_unread.extend(limit.is_some().then_some(unread::STAY_BY_DEFAULT));

        let lines = limit.into_iter().chain(of_unread.into_iter().map(str::to_owned));
        Ok(lines.chain(advice).fold(report, Report::line))
    }
}
