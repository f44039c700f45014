//! Lists what will behave differently after a move, and what prevents one. Changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use proto::remoting::{Frame, routes::REPLY_SUFFIX};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    drain::Cache,
    raftmq::Target,
    rocketmq::{
        broker::{GET_BROKER_CONFIG, OldBroker, Settings, parse_settings},
        cluster::OldCluster,
        consumers::Member,
    },
    topic::{Order, Topic},
    traces::TRACE_TOPIC,
};
use crate::admin::{security::users::Users, session::Session};

const GET_BROKER_CLUSTER_ACL_CONFIG: i32 = 54;
const GET_ALL_PRODUCER_INFO: i32 = 328;
const AUTH_LIST_USER: i32 = 3005;
/// Version ordinals of the Java client. From 4.0.0 on, each release has two.
const JAVA_4_0_0: i32 = 213;
/// The first without the VIP channel by default.
const JAVA_4_5_1: i32 = 315;
const JAVA_4_9_0: i32 = 393;

/// Settings that identify a broker, tune its store or are checked separately: by prefix.
const NOT_COMPARED: &[&str] = &[
    "brokerClusterName",
    "brokerName",
    "brokerI",
    "brokerRole",
    "namesrvAddr",
    "listenPort",
    "bindAddress",
    "storePath",
    "mappedFile",
    "clientCallback",
    "acl",
    "auth",
    "initAuth",
    "innerClient",
    "tls.",
    "enableCompaction",
];

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Finding {
    /// Whether it prevents the move.
    pub(super) blocks: bool,
    pub(super) kind: &'static str,
    /// `None` if it concerns all topics.
    pub(super) topic: Option<String>,
    pub(super) text: String,
}

#[derive(Deserialize)]
struct Producers {
    data: BTreeMap<String, Vec<Member>>,
}

#[derive(Default)]
struct Check {
    findings: BTreeSet<Finding>,
    /// The topic that is being checked.
    topic: Option<String>,
    clients: Vec<Member>,
}

pub(super) async fn run(
    session: &Session,
    target: &Target,
    old: &OldCluster<'_>,
    topics: &[Topic<'_>],
    cache: &mut Cache,
) -> Result<BTreeSet<Finding>> {
    let mut check = Check::default();
    let mut sources = BTreeMap::new();
    for topic in topics {
        check.topic = Some(topic.name.to_owned());
        check.topic_kind(topic).await?;
        check.consumers(topic, cache).await?;
        check.fixed_queues(topic).await?;
        sources.extend(topic.sources.iter().map(|source| (&source.broker.name, source.broker)));
    }
    check.topic = None;
    for reason in old.unknown_brokers() {
        check.block("brokers", reason);
    }
    if old.has_acls()
        && let Some(reason) = target.missing_user(session).await
    {
        check.note(
            "access",
            format!("{reason}, so an ordered topic cannot be rolled back in order"),
        );
    }
    for broker in sources.values() {
        for reason in
            old.pullers(broker).await?.iter().filter_map(|puller| puller.info.as_ref().err())
        {
            check.note(
                "clients",
                format!(
                    "{reason}; if it assigns itself its queues, it must do so again after announce"
                ),
            );
        }
        match broker.query::<Producers>(Frame::new(GET_ALL_PRODUCER_INFO)).await {
            Ok(producers) => check.clients.extend(producers.data.into_values().flatten()),
            Err(_) => check.note("clients", format!("{} does not list its producers", broker.name)),
        }
    }
    for (name, node) in &target.brokers {
        for (address, listing) in old.client.name_servers.iter().zip(&old.listings) {
            if listing.rocketmq_brokers().any(|(_, other)| other == name) {
                check.block("brokers", format!("RocketMQ has a broker named {name} too"));
            } else if listing.brokers().all(|(_, other)| other != name) {
                check.block(
                    "brokers",
                    format!("{name} is not registered with {address}; see its log"),
                );
            }
        }
        let response =
            session.operator.connector.call_remoting(&node.address, Frame::new(GET_BROKER_CONFIG));
        let ours = parse_settings(
            &response.await.with_context(|| format!("read the settings of {}", node.title()))?,
        );
        check.client_versions(&ours);
        for broker in sources.values() {
            check.settings(&broker.settings, &ours);
            check.access(session, broker, &ours).await?;
        }
    }
    Ok(check.findings)
}

impl Check {
    fn note(&mut self, kind: &'static str, text: impl Into<String>) {
        self.add(false, kind, text.into());
    }

    fn block(&mut self, kind: &'static str, text: impl Into<String>) {
        self.add(true, kind, text.into());
    }

    fn add(&mut self, blocks: bool, kind: &'static str, text: String) {
        self.findings.insert(Finding { blocks, kind, topic: self.topic.clone(), text });
    }

    async fn topic_kind(&mut self, topic: &Topic<'_>) -> Result<()> {
        match topic.metadata().await {
            Ok(metadata) => {
                for text in &metadata.not_imported {
                    self.add(metadata.topics.is_empty(), "topics", format!("not imported: {text}"));
                }
            }
            Err(error) => self.block("topics", format!("{error:#}").replace('\n', " ")),
        }
        for source in &topic.sources {
            let is_lite =
                source.config.attributes.get("message.type").is_some_and(|kind| kind == "LITE");
            if is_lite || source.broker.is_static(topic.name) {
                self.block("topics", "static and lite topics move only by the cut-over");
            }
        }
        for address in &topic.old.client.name_servers {
            if topic.route(address).await.is_ok_and(|route| !route.order_topic_conf.is_empty()) {
                self.block("topics", "its order conf pins producers to RocketMQ; delete it with Apache's updateOrderConf");
            }
        }
        if !topic.hosts.is_empty() && topic.record.stage == 0 {
            self.note("topics", "it exists in RaftMQ, and keeps its settings and messages there");
        }
        match topic.order().await {
            Ok(Order::Ordered) => self.note("topics", "it is ordered, so it moves to one broker group, and its consumers pause during a switch"),
            Ok(Order::Unordered) => {}
            Ok(Order::Unknown(reason)) => self.note("topics", reason),
            Err(error) => self.note("topics", format!("{error:#}")),
        }
        Ok(())
    }

    async fn consumers(&mut self, topic: &Topic<'_>, cache: &mut Cache) -> Result<()> {
        for group in topic.groups().await? {
            let name = &group.name;
            let members = group.members(topic.name);
            self.clients.extend_from_slice(members);
            let pops = match members.first() {
                None => cache.scans.inventory(topic.old).await.has_popped(topic.name, name),
                Some(member) => Ok(group.pops()
                    || group
                        .running_info(topic.old.client, member)
                        .await
                        .is_ok_and(|info| info.pops())),
            };
            if let Err(error) = &pops {
                self.block("clients", format!("cannot tell whether group {name} pops: {error}"));
            } else if pops == Ok(true) {
                self.block(
                    "clients",
                    format!("group {name} pops or uses Apache's proxy; use the cut-over"),
                );
            } else if members.is_empty() {
                let has_proxy = topic.old.has_proxy();
                let state = if group.is_online() {
                    "not subscribed: finish waits until it reads here"
                } else if has_proxy {
                    "offline or behind Apache's proxy: finish waits until it reads here"
                } else {
                    "offline: finish waits for its backlog"
                };
                self.note("clients", format!("group {name} is {state}"));
            } else if group.broadcasts() {
                self.note("clients", format!("group {name} broadcasts: a member that is offline during the move skips messages"));
            }
        }
        for group in topic.old.groups_of(topic.name).await? {
            let dead_letters = format!("%DLQ%{}", group.name);
            for (broker, config) in topic.old.hosts(&dead_letters) {
                let ranges = broker.ranges(&dead_letters, config.queues()).await?;
                let count: u64 =
                    ranges.values().map(|held| held.end.saturating_sub(held.start)).sum();
                if count > 0 {
                    self.note(
                        "dead letters",
                        format!("{count} in {dead_letters} stay on {}", broker.name),
                    );
                }
            }
        }
        Ok(())
    }

    async fn fixed_queues(&mut self, topic: &Topic<'_>) -> Result<()> {
        for (group, fixed) in topic.fixed_queues().await? {
            if !topic.hosts.iter().any(|host| fixed.reads_from(&host.broker_name)) {
                self.block("clients", fixed.describe(&group, "RaftMQ"));
            }
        }
        Ok(())
    }

    fn client_versions(&mut self, ours: &Settings) {
        let mut versions = BTreeMap::<_, BTreeSet<_>>::new();
        for Member { client_id, language, version } in self.clients.clone() {
            versions.entry((language, version)).or_default().insert(client_id);
        }
        let has_vip = ours.get("remoting.vip").is_some_and(|value| value == "true");
        for ((language, version), ids) in versions {
            let name = match (language.as_str(), version.saturating_sub(JAVA_4_0_0) / 2) {
                ("JAVA", nth @ 0..) => {
                    format!("JAVA {}.{}.{}", 4 + nth / 100, nth / 10 % 10, nth % 10)
                }
                _ => language.clone(),
            };
            let (blocks, verdict) = match (language.as_str(), version) {
                ("JAVA", JAVA_4_9_0..) | ("GO" | "CPP", _) => (false, "supported"),
                ("JAVA", ..JAVA_4_5_1) if !has_vip => {
                    (true, "they use the VIP channel; set remoting.vip")
                }
                _ => (false, "not tested with RaftMQ"),
            };
            let example = ids.first().cloned().unwrap_or_default();
            self.add(
                blocks,
                "clients",
                format!("{} of {name}, such as {example}: {verdict}", ids.len()),
            );
        }
    }

    fn settings(&mut self, theirs: &Settings, ours: &Settings) {
        for (key, old) in theirs {
            let Some(new) = ours.get(key).filter(|new| !new.eq_ignore_ascii_case(old)) else {
                continue;
            };
            // Sends would fail, or be delivered at another time.
            let blocks = match key.as_str() {
                "messageDelayLevel" => !old.split_whitespace().eq(new.split_whitespace()),
                "maxMessageSize" | "timerMaxDelaySec" => old.parse::<f64>().ok() > new.parse().ok(),
                _ if NOT_COMPARED.iter().any(|prefix| key.starts_with(prefix)) => continue,
                _ => false,
            };
            self.add(blocks, "settings", format!("{key} is {old:?} in RocketMQ and {new:?} here"));
        }
    }

    async fn access(
        &mut self,
        session: &Session,
        broker: &OldBroker<'_>,
        ours: &Settings,
    ) -> Result<()> {
        let has_users = broker.is_enabled("authenticationEnabled");
        let enforces = ours.get("auth.mode").is_some_and(|mode| mode == "enforce");
        if ours.get("tls.mode").is_some_and(|mode| mode == "required" || mode == "mutual") {
            self.block(
                "access",
                "RocketMQ accepts clients without TLS, and tls.mode refuses them here",
            );
        }
        match (broker.has_acls(), enforces) {
            (false, false) => {}
            (false, true) => self.block(
                "access",
                "RocketMQ accepts unsigned clients, and auth.mode=enforce refuses them here",
            ),
            (true, false) => self.block(
                "access",
                "RocketMQ has ACLs, and RaftMQ would be open to all; set auth.mode=enforce",
            ),
            (true, true) => {
                self.note(
                    "access",
                    "secret keys and policies are not compared; a Deny always wins here",
                );
                if let Some(cluster) =
                    ours.get("cluster").filter(|cluster| **cluster != broker.cluster)
                {
                    self.note("access", format!("consumers that reply to requests need Pub on {cluster}{REPLY_SUFFIX} here"));
                }
                if broker.topics().contains_key(TRACE_TOPIC) {
                    self.note(
                        "access",
                        format!("clients that write traces need Pub on {TRACE_TOPIC} here"),
                    );
                }
                let code = if has_users { AUTH_LIST_USER } else { GET_BROKER_CLUSTER_ACL_CONFIG };
                match broker.query(Frame::new(code)).await {
                    Ok(listed) => {
                        let known = Users(session.clone()).list("").await?;
                        self.users(&listed, &known.into_iter().map(|(name, _)| name).collect());
                    }
                    Err(_) => self.note(
                        "access",
                        format!(
                            "{} does not list its users; import them with importAcl",
                            broker.name
                        ),
                    ),
                }
            }
        }
        Ok(())
    }

    /// `listed` has RocketMQ 5's users, or the contents of a `plain_acl.yml`.
    fn users(&mut self, listed: &Value, ours: &BTreeSet<String>) {
        let mut has_whitelist = listed["globalWhiteAddrs"].get(0).is_some();
        for user in
            listed.as_array().or(listed["plainAccessConfigs"].as_array()).into_iter().flatten()
        {
            has_whitelist |=
                user["whiteRemoteAddress"].as_str().is_some_and(|address| !address.is_empty());
            let name = user["username"].as_str().or(user["accessKey"].as_str()).unwrap_or_default();
            if !ours.contains(name) && user["userStatus"] != "disable" {
                self.block(
                    "access",
                    format!("user {name} does not exist here; see importAcl and createUser"),
                );
            }
        }
        if has_whitelist {
            self.note("access", "clients at whitelisted addresses need a valid signature here");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(check: &Check) -> Vec<(bool, &str)> {
        check.findings.iter().map(|finding| (finding.blocks, finding.text.as_str())).collect()
    }

    #[test]
    fn a_lower_limit_blocks_and_no_secret_is_listed() {
        let settings = |text: &'static str| parse_settings(&Frame::new(0).with_body(text));
        let mut check = Check::default();
        check.settings(
            &settings(
                "maxMessageSize=10\ntimerMaxDelaySec=5\ninitAuthenticationUser=x\ntraceOn=true",
            ),
            &settings(
                "maxMessageSize=9\ntimerMaxDelaySec=60\ninitAuthenticationUser=\ntraceOn=true",
            ),
        );
        let expected = [
            (false, r#"timerMaxDelaySec is "5" in RocketMQ and "60" here"#),
            (true, r#"maxMessageSize is "10" in RocketMQ and "9" here"#),
        ];
        assert_eq!(findings(&check), expected);
    }

    #[test]
    fn an_old_java_client_needs_the_vip_port() {
        let java = |version| Member { client_id: "c".into(), language: "JAVA".into(), version };
        let mut check =
            Check { clients: vec![java(293), java(409), java(409)], ..Check::default() };
        check.client_versions(&Settings::new());
        let expected = [
            (false, "1 of JAVA 4.9.8, such as c: supported"),
            (true, "1 of JAVA 4.4.0, such as c: they use the VIP channel; set remoting.vip"),
        ];
        assert_eq!(findings(&check), expected);
    }
}
