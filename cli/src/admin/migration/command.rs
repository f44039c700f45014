//! The flags of moveTopic, the choice of topics, and the start of each action.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use clap::{Args, ValueEnum};
use proto::{admin::topic_move::Stage, units::parse_seconds};
use tokio::time::sleep;

use super::{
    check,
    drain::Cache,
    plan::{Goal, Plan, Progress},
    raftmq::{NewCluster, Target},
    report::{Status, TopicStatus, print_line},
    rocketmq::{
        client::Client,
        cluster::{KnownBrokers, OldCluster},
    },
    run::{POLL_INTERVAL, Run},
    status::{all_finished, left_to_do},
    topic::{Order, Topic},
    traces,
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

/// The default of `--holdTimeout` in route refreshes: one for the producers to follow, two that the
/// consumers may lag, and a margin.
const HOLD_REFRESHES: u32 = 4;
const MIN_DEFAULT_HOLD_SECONDS: u32 = 120;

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
    /// With --all: succeeds only if RocketMQ's brokers can be stopped.
    Verify,
}

#[derive(Debug, Args)]
pub(crate) struct MoveTopic {
    action: Action,
    /// Topics, comma-separated.
    #[arg(short = 't', long = "topic", value_delimiter = ',', required_unless_present = "all")]
    topics: Vec<String>,
    /// All topics of RocketMQ; for rollback, all whose move has begun.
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
    /// RocketMQ brokers that are down for good, comma-separated. Their messages are given up.
    #[arg(long = "skipBroker", value_name = "BROKERS", value_delimiter = ',')]
    skipped_brokers: Vec<String>,
    /// Gives up after this long. Repeat the command to continue.
    #[arg(long, value_name = "SECONDS", default_value_t = 1800, value_parser = parse_seconds::<u32>)]
    wait: u32,
    /// Must exceed every client's pollNameServerInterval and heartbeatBrokerInterval.
    #[arg(long = "routeRefresh", value_name = "SECONDS", default_value_t = 35, value_parser = positive_seconds)]
    route_refresh: u32,
    /// If the command ends while an ordered topic's reads are held, the broker releases them after
    /// this long [default: 4 times --routeRefresh, and at least 120].
    #[arg(long = "holdTimeout", value_name = "SECONDS", value_parser = positive_seconds)]
    hold_timeout: Option<u32>,
    /// Begins the move despite the blockers that check lists.
    #[arg(long = "ignoreCheck")]
    ignore_check: bool,
    /// Waits for no client, drain or stopped broker. Messages may be left behind or reordered.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn positive_seconds(text: &str) -> Result<u32, String> {
    match parse_seconds(text)? {
        0 => Err("must be at least 1 second".to_owned()),
        seconds => Ok(seconds),
    }
}

impl MoveTopic {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        ensure!(
            self.action != Action::Verify || self.all && !self.force,
            "verify needs --all, and takes no --force"
        );
        let credentials = self.from_credentials.as_deref().map(required_credentials).transpose()?;
        let new = NewCluster::read(session).await?;
        if self.all && self.action == Action::Status && new.moved_topics().is_empty() {
            return Ok(Status::default().report());
        }
        let target = Target::find(session, &self.to).await?;
        let name_servers: Vec<_> = match &self.from {
            Some(list) => connect::addresses(list).into_iter().map(str::to_owned).collect(),
            None => target.name_servers.iter().cloned().collect(),
        };
        ensure!(!name_servers.is_empty(), "--from has no address");
        let client = Client::new(name_servers, credentials);
        let seen = &target.seen_brokers | &new.sources();
        let mut brokers = KnownBrokers { seen, skipped: self.skipped_brokers.clone() };
        let goal = match self.action {
            Action::Status => {
                let old = read_old(&client, &mut brokers).await?;
                let status = Box::pin(self.status(&old, &new, &mut Cache::default())).await?;
                return Ok(status.report());
            }
            Action::Verify => return Box::pin(self.verify(session, &client, brokers)).await,
            Action::Check => {
                let old = read_old(&client, &mut brokers).await?;
                return Box::pin(self.check(&target, &old, &new)).await;
            }
            Action::Announce => Goal::Announce,
            Action::Switch => Goal::Switch,
            Action::Finish => Goal::Finish,
            Action::Rollback => Goal::Rollback,
        };
        Box::pin(self.move_to(goal, &target, &new, &client, brokers)).await
    }

    fn wait(&self) -> Duration {
        Duration::from_secs(self.wait.into())
    }

    async fn check(
        &self,
        target: &Target,
        old: &OldCluster<'_>,
        new: &NewCluster<'_>,
    ) -> Result<Report> {
        let names = self.select(old, new)?;
        let (topics, mut status) = self.describe(&names, old, new).await;
        status.findings =
            check::run(new.session, target, old, &topics, &mut Cache::default()).await?;
        Ok(match status.findings.iter().filter(|finding| finding.blocks).count() {
            0 => status.report(),
            count => status.report().failing(format!("blockers found: {count}")),
        })
    }

    async fn status(
        &self,
        old: &OldCluster<'_>,
        new: &NewCluster<'_>,
        cache: &mut Cache,
    ) -> Result<Status> {
        let names = self.select(old, new)?;
        let (topics, mut status) = self.describe(&names, old, new).await;
        for (topic, row) in topics.iter().zip(status.topics.values_mut()) {
            row.waits =
                left_to_do(topic, cache).await.unwrap_or_else(|error| vec![format!("{error:#}")]);
            if self.action == Action::Verify && row.waits.is_empty() && !topic.is_finished() {
                row.waits.push("it is not finished; run moveTopic finish".to_owned());
            }
        }
        for topic in topics.iter().filter(|_| self.action == Action::Verify) {
            if status.topics[topic.name].waits.is_empty() {
                status.add_passed_over(topic).await?;
            }
        }
        status.add_unknown_brokers(old);
        if self.all {
            status.add_cluster_findings(old, new, &self.skipped, cache).await;
        }
        status.is_complete = all_finished(old, new) && !status.has_blockers();
        Ok(status)
    }

    /// Reads the system queues to their ends. Success takes two readings, since a message that
    /// RocketMQ revives is in no queue for a moment.
    async fn verify(
        &self,
        session: &Session,
        client: &Client,
        mut brokers: KnownBrokers,
    ) -> Result<Report> {
        let began = Instant::now();
        let mut cache = Cache::default();
        let mut was_complete = false;
        loop {
            let old = read_old(client, &mut brokers).await?;
            cache.scans.begin_poll();
            if cache.scans.inventory(&old).await.is_partial && began.elapsed() < self.wait() {
                continue;
            }
            let status = self.status(&old, &NewCluster::read(session).await?, &mut cache).await?;
            let commit_time = self.wait().min(Duration::from_secs(self.route_refresh.into()) * 2);
            let awaits_commit =
                std::mem::take(&mut cache.awaits_commit) && began.elapsed() < commit_time;
            if !awaits_commit && (was_complete || !status.is_complete) {
                return Ok(status.verdict());
            }
            was_complete = status.is_complete;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether to wait for a stopped broker first, because a move begins with the topics, queues
    /// and consumer groups of all brokers. Not while a hold needs the command.
    fn needs_all_brokers(&self, old: &OldCluster<'_>, new: &NewCluster<'_>) -> bool {
        let names = if self.all {
            &old.user_topics() | &new.moved_topics()
        } else {
            self.topics.iter().cloned().collect()
        };
        self.action != Action::Rollback
            && !self.force
            && !self.ignore_check
            && (names.is_empty()
                || names.iter().any(|name| new.record(name).stage() == Stage::NotStarted))
            && !names.iter().any(|name| new.record(name).is_in_hold_stage())
    }

    async fn move_to(
        &self,
        goal: Goal,
        target: &Target,
        new: &NewCluster<'_>,
        client: &Client,
        mut brokers: KnownBrokers,
    ) -> Result<Report> {
        let session = new.session;
        let began = Instant::now();
        let mut old = read_old(client, &mut brokers).await?;
        if !old.missing.is_empty() && self.needs_all_brokers(&old, new) {
            old.missing.values().for_each(|reason| print_line(&format!("waiting: {reason}")));
            while !old.unknown_brokers().is_empty() && began.elapsed() < self.wait() {
                sleep(POLL_INTERVAL).await;
                old = read_old(client, &mut brokers).await?;
            }
        }
        let wait = self.wait().saturating_sub(began.elapsed());
        let names = self.select(&old, new)?;
        let mut cache = Cache::default();
        let (mut topics, mut status) = self.describe(&names, &old, new).await;
        topics.retain(|topic| topic.record.stage() == Stage::NotStarted);
        if goal != Goal::Rollback && !topics.is_empty() {
            status.findings = check::run(session, target, &old, &topics, &mut cache).await?;
        }
        let mut moving: BTreeMap<_, _> = status
            .topics
            .iter()
            .map(|(name, topic)| (name.clone(), Progress::new(topic.record.stage())))
            .collect();
        for blocker in status.findings.iter().filter(|finding| finding.blocks && !self.ignore_check)
        {
            let blocked = status.topics.iter_mut().filter(|(name, state)| {
                state.record.stage() == Stage::NotStarted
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
        if goal != Goal::Rollback && !moving.is_empty() {
            traces::create_topic(&old, new, target).await.context("create the trace topic")?;
        }
        let default_hold =
            self.route_refresh.saturating_mul(HOLD_REFRESHES).max(MIN_DEFAULT_HOLD_SECONDS);
        let plan = Plan {
            goal,
            ordered: self.ordered,
            force: self.force,
            refresh: Duration::from_secs(self.route_refresh.into()),
            hold_timeout_seconds: self.hold_timeout.unwrap_or(default_hold),
            missing_user: target.missing_user(session).await,
            cache,
            load: target.brokers.keys().map(|name| (name.clone(), new.queues_on(name))).collect(),
        };
        let skipped = &self.skipped;
        let now = Instant::now();
        let run =
            Run { session, client, skipped, brokers, next_renewal: now, plan, moving, status };
        Ok(Box::pin(run.until(now + wait)).await)
    }

    fn select(&self, old: &OldCluster<'_>, new: &NewCluster<'_>) -> Result<BTreeSet<String>> {
        if old.brokers.is_empty() && !old.unavailable.is_empty() && !self.force {
            bail!("{}", old.unknown_brokers().join("; "));
        }
        let mut known = new.moved_topics();
        if !self.all || self.action != Action::Rollback {
            known.extend(old.user_topics());
        }
        let note =
            old.unknown_brokers().first().map(|reason| format!(" ({reason})")).unwrap_or_default();
        if let Some(name) = self.topics.iter().find(|name| !known.contains(*name)) {
            bail!(Failure::Rejected(format!("RocketMQ has no application topic {name:?}{note}")));
        }
        known.retain(|name| self.all || self.topics.contains(name));
        ensure!(
            !known.is_empty() || matches!(self.action, Action::Rollback | Action::Verify),
            "RocketMQ has no application topics{note}"
        );
        Ok(known)
    }

    async fn describe<'a>(
        &'a self,
        names: &'a BTreeSet<String>,
        old: &'a OldCluster<'a>,
        new: &'a NewCluster<'a>,
    ) -> (Vec<Topic<'a>>, Status) {
        let mut topics = Vec::new();
        let mut status = Status::default();
        for name in names {
            let topic = Topic::new(name, old, new, &self.skipped);
            let mut record = topic.record.clone();
            if record.stage() == Stage::NotStarted {
                record.ordered =
                    self.ordered.unwrap_or(matches!(topic.order().await, Ok(Order::Ordered)));
            }
            status.topics.insert(name.clone(), TopicStatus { record, waits: Vec::new() });
            topics.push(topic);
        }
        (topics, status)
    }
}

async fn read_old<'a>(client: &'a Client, brokers: &mut KnownBrokers) -> Result<OldCluster<'a>> {
    let old = OldCluster::read(client, brokers)
        .await
        .context("read RocketMQ's NameServers (--from chooses others)")?;
    if let Some(name) = brokers.skipped.iter().find(|name| !brokers.seen.contains(*name)) {
        let known = Vec::from_iter(brokers.seen.iter().cloned()).join(", ");
        bail!("--skipBroker: no RocketMQ broker is named {name:?}; known are {known}");
    }
    Ok(old)
}
