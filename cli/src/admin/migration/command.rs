//! The flags of moveTopic, the choice of topics, and the actions that change nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum, value_parser};
use proto::admin::topic_move::Stage;

use super::{
    check,
    raftmq::{NewCluster, Target},
    report::{Status, TopicStatus},
    rocketmq::{client::Client, cluster::OldCluster, pending::Scans},
    run::{Run, is_complete},
    stages::{Goal, Plan, Progress},
    topic::{Access, Order, Side, Topic},
};
use crate::{
    admin::{
        session::{Session, nodes::BrokerSelector},
        topics::write_permission::listed,
        ui::confirmation::Confirmation,
    },
    connect,
    failure::Failure,
    output::Report,
    security::required_credentials,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Action {
    /// Lists what will behave differently, and changes nothing.
    Check,
    /// Creates the topics here, and waits until consumers read both clusters.
    Announce,
    /// Also routes sends to RaftMQ.
    Switch,
    /// Also waits until RocketMQ is drained, and closes the topics there.
    Finish,
    /// Routes sends back to RocketMQ, and waits until RaftMQ is drained.
    Rollback,
    /// Shows each topic's stage and what is left to drain.
    Status,
}

#[derive(Debug, Args)]
pub(crate) struct MoveTopic {
    action: Action,
    /// Topics, comma-separated.
    #[arg(short = 't', long = "topic", value_delimiter = ',', required_unless_present = "all")]
    topics: Vec<String>,
    /// All topics of RocketMQ; for rollback and status, all whose move has begun.
    #[arg(long, conflicts_with = "topics")]
    all: bool,
    #[command(flatten)]
    to: BrokerSelector,
    /// RocketMQ's NameServers; all of them must respond [default: the brokers' rocketmq.namesrv].
    #[arg(long, value_name = "LIST")]
    from: Option<String>,
    /// YAML file with the accessKey and secretKey of a RocketMQ admin, such as its tools.yml.
    #[arg(long = "fromCredentials", value_name = "FILE", env = "RAFTMQ_FROM_CREDENTIALS_FILE")]
    from_credentials: Option<PathBuf>,
    /// Whether to keep the order of each key [default: detected from settings and consumers].
    #[arg(long, value_name = "BOOL")]
    ordered: Option<bool>,
    /// Consumer groups that are not waited for, comma-separated. They may miss messages.
    #[arg(long = "skipGroup", value_name = "GROUPS", value_delimiter = ',')]
    skipped: Vec<String>,
    /// Gives up after this long. Repeat the command to continue.
    #[arg(long, value_name = "SECONDS", default_value_t = 1800)]
    wait: u32,
    /// Must exceed every client's pollNameServerInterval and heartbeatBrokerInterval.
    #[arg(long = "routeRefresh", value_name = "SECONDS", default_value_t = 35, value_parser = value_parser!(u32).range(1..))]
    route_refresh: u32,
    /// Begins the move despite the blockers that check lists.
    #[arg(long = "ignoreCheck")]
    ignore_check: bool,
    /// Waits for no client, drain or stopped broker. Messages may be left behind or reordered.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl MoveTopic {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let credentials = self.from_credentials.as_deref().map(required_credentials).transpose()?;
        let (new, mut status) = (NewCluster::read(session).await?, Status::default());
        if self.all && self.action == Action::Status && new.moved_topics().is_empty() {
            return Ok(status.report());
        }
        let target = Target::find(session, &self.to).await?;
        let name_servers: Vec<_> = match &self.from {
            Some(list) => connect::addresses(list).into_iter().map(str::to_owned).collect(),
            None => target.name_servers.iter().cloned().collect(),
        };
        ensure!(!name_servers.is_empty(), "--from has no address");
        let client = Client::new(name_servers, credentials);
        let old = OldCluster::read(&client)
            .await
            .context("read RocketMQ's NameServers (--from chooses others)")?;
        let names = self.select(&old, &new)?;
        let mut topics: Vec<_> =
            names.iter().map(|name| Topic::new(name, &old, &new, &self.skipped)).collect();
        let mut scans = Scans::default();
        for topic in &topics {
            status.topics.insert(topic.name.to_owned(), self.describe(topic, &mut scans).await);
        }
        let goal = match self.action {
            Action::Status => {
                status.is_complete = is_complete(&old, &new);
                return Ok(status.report());
            }
            Action::Check => {
                status.findings = check::run(session, &target, &old, &topics).await?;
                return Ok(match status.findings.iter().filter(|it| it.blocks).count() {
                    0 => status.report(),
                    count => status.report().failing(format!("blockers found: {count}")),
                });
            }
            Action::Announce => Goal::Announce,
            Action::Switch => Goal::Switch,
            Action::Finish => Goal::Finish,
            Action::Rollback => Goal::Rollback,
        };

        topics.retain(|topic| topic.record.stage() == Stage::NotStarted);
        if goal != Goal::Rollback && !topics.is_empty() {
            status.findings = check::run(session, &target, &old, &topics).await?;
        }
        let mut moving: BTreeMap<_, _> = status
            .topics
            .iter()
            .map(|(name, it)| (name.clone(), Progress::new(it.stage)))
            .collect();
        for blocker in status.findings.iter().filter(|it| it.blocks && !self.ignore_check) {
            let blocked = status.topics.iter_mut().filter(|(name, it)| {
                it.stage == Stage::NotStarted
                    && blocker.topic.as_ref().is_none_or(|topic| topic == *name)
            });
            for (name, topic) in blocked {
                topic.waits =
                    vec!["refused: resolve the blockers, or give --ignoreCheck".to_owned()];
                moving.remove(name);
            }
        }
        if !moving.is_empty() && (self.force || matches!(goal, Goal::Switch | Goal::Finish)) {
            let to = if goal == Goal::Rollback { "RocketMQ" } else { "RaftMQ" };
            let how = if self.force { " without waiting for a drain" } else { "" };
            let names = listed(&Vec::from_iter(moving.keys().cloned()));
            self.confirmation.get(&format!("move {names} to {to}{how}"))?;
        }
        let plan = Plan {
            goal,
            ordered: self.ordered,
            force: self.force,
            refresh: Duration::from_secs(self.route_refresh.into()),
            scans,
            load: target.brokers.keys().map(|name| (name.clone(), new.queues_on(name))).collect(),
        };
        let run = Run { session, client: &client, skipped: &self.skipped, plan, moving, status };
        Ok(Box::pin(run.until(Instant::now() + Duration::from_secs(self.wait.into()))).await)
    }

    fn select(&self, old: &OldCluster<'_>, new: &NewCluster<'_>) -> Result<BTreeSet<String>> {
        let (mut known, unavailable) = (new.moved_topics(), old.unavailable.values().next());
        if let Some(reason) = unavailable.filter(|_| old.brokers.is_empty() && !self.force) {
            bail!("{reason}");
        }
        if !self.all || !matches!(self.action, Action::Rollback | Action::Status) {
            known.extend(old.user_topics());
        }
        if let Some(name) = self.topics.iter().find(|name| !known.contains(*name)) {
            let note = unavailable.map(|reason| format!(" ({reason})")).unwrap_or_default();
            bail!(Failure::Rejected(format!("RocketMQ has no application topic {name:?}{note}")));
        }
        known.retain(|name| self.all || self.topics.contains(name));
        ensure!(
            !known.is_empty() || self.action == Action::Rollback,
            "RocketMQ has no application topics"
        );
        Ok(known)
    }

    async fn describe(&self, topic: &Topic<'_>, scans: &mut Scans) -> TopicStatus {
        let (stage, mut ordered, mut waits) =
            (topic.record.stage(), topic.record.ordered, Vec::new());
        if stage == Stage::NotStarted {
            ordered = self.ordered.unwrap_or(matches!(topic.order().await, Ok(Order::Ordered)));
        } else if self.action == Action::Status {
            waits =
                left_to_do(topic, scans).await.unwrap_or_else(|error| vec![format!("{error:#}")]);
        }
        TopicStatus { stage, ordered, waits }
    }
}

async fn left_to_do(topic: &Topic<'_>, scans: &mut Scans) -> Result<Vec<String>> {
    let stage = topic.record.stage();
    if stage == Stage::Finished && topic.has_access(Access::Closed) {
        // A Java consumer whose send-back fails copies the message to the retry topic of any broker.
        return topic.pending(Side::RocketMq, scans).await;
    }
    topic.require_all_sources()?;
    let side = if stage.sends_to_raftmq() { Side::RocketMq } else { Side::RaftMq };
    topic.verify_routes(side, false).await?;
    let mut left = topic.backlog(side, &topic.queues(side).await?).await?;
    left.extend(match stage <= Stage::Announced {
        true => topic.absent_consumers(side).await?,
        false => topic.pending(side, scans).await?,
    });
    Ok(left)
}
