//! getBrokerConfig, updateBrokerConfig.

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::admin::{ConfigEntry, LiveSetting, PreviewRetentionRequest, change_request::Change};
use serde_json::json;

use super::name_server_lists::{self, KEY as NAME_SERVERS};
use super::node_config::config;
use crate::{
    admin::{
        session::{Session, change, nodes::BrokerSelector},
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

impl Get {
    pub(crate) async fn run(mut self, session: &Session) -> Result<Report> {
        self.key = self.key.map(our_key);
        let mut json = Vec::new();
        let mut texts = Vec::new();
        let mut errors = Vec::new();
        let nodes = self.of.nodes(session).await?;
        let responses = join_all(nodes.iter().map(|node| config(session, node))).await;
        for (node, response) in nodes.iter().zip(responses) {
            // Report the other nodes even if one is down.
            let response = match response {
                Ok(response) => response,
                Err(error) => {
                    errors.push(format!("{}: {error:#}", node.title()));
                    continue;
                }
            };
            let wanted = |entry: &&ConfigEntry| {
                self.key.as_ref().is_none_or(|key| entry.key == *key)
                    && (!self.changed || entry.origin != "default")
            };
            let entries: Vec<_> = response.entries.iter().filter(wanted).collect();
            if let Some(key) = &self.key
                && entries.is_empty()
                && !response.entries.iter().any(|entry| entry.key == *key)
            {
                let why = format!("there is no setting {key}; getBrokerConfig lists all");
                return Err(Failure::Rejected(why).into());
            }
            let mut rows = Rows::new(["key", "value", "origin", "live"]);
            for entry in &entries {
                let live = if entry.live { "yes" } else { "" };
                rows.push([
                    entry.key.clone(),
                    entry.value.clone(),
                    entry.origin.clone(),
                    live.to_owned(),
                ]);
            }
            let entry = |entry: &&ConfigEntry| {
                json!({
                    "key": entry.key,
                    "value": entry.value,
                    "origin": entry.origin,
                    "live": entry.live,
                    "meaning": entry.meaning,
                })
            };
            json.push(json!({
                "broker": node.broker,
                "node_id": node.node_id,
                "address": node.address,
                "settings": entries.iter().map(entry).collect::<Vec<_>>(),
            }));
            texts.push((node.title(), rows));
        }
        let mut report = Report::new(json!({ "nodes": json }));
        for (title, rows) in texts {
            report = report.line(title).rows(rows);
        }
        Ok(if errors.is_empty() { report } else { report.failing(errors.join("; ")) })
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

impl Update {
    /// The setting takes effect on each replica when it applies the change, and survives restarts.
    pub(crate) async fn run(mut self, session: &Session) -> Result<Report> {
        self.key = our_key(self.key);
        let brokers = self.of.brokers(session).await?;
        let setting = |broker: &String| LiveSetting {
            key: self.key.clone(),
            value: self.value.clone(),
            broker_name: broker.clone(),
            version: 0,
        };
        let settings: Vec<_> = brokers.iter().map(setting).collect();
        let limit = retention::describe_setting(&self.key, self.value.as_deref());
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
        let json = json!({
            "done": "updated", "key": self.key, "value": self.value, "brokers": brokers,
        });
        let report = Report::new(json).line(format!("{summary}, on {}", brokers.join(", ")));
        let sets_name_servers = changes_name_servers && self.value.is_some();
        let advice = sets_name_servers.then(|| NAME_SERVERS_ADVICE.to_owned());
        let mut of_unread = unread::describe_setting(&self.key, self.value.as_deref());
        of_unread.extend(limit.is_some().then_some(unread::STAY_BY_DEFAULT));

        let lines = limit.into_iter().chain(of_unread.into_iter().map(str::to_owned));
        Ok(lines.chain(advice).fold(report, Report::line))
    }
}
