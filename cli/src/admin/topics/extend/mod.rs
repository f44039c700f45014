//! extendTopics: gives the topics of a cluster queues on one more broker.
//!
//! The command first examines every topic, and then changes one topic with each call. It stores
//! nothing of its own, so after an interruption a second run finds the topics that are left.

mod pattern;
mod plan;
mod verdict;

use anyhow::{Result, bail};
use clap::Args;
use futures::{StreamExt as _, future::join_all, stream};
use proto::{Topic, admin::TopicSpec, queues::is_internal, trace};

use self::{
    pattern::Pattern,
    plan::{LeftOut, Pending, Plan},
    verdict::{Examiner, Verdict},
};
use super::write_permission::one_broker;
use crate::{
    admin::{
        session::{
            Session, resolve,
            specs::{self, Specs},
        },
        ui::{confirmation::Confirmation, progress},
    },
    failure::Failure,
    output::Report,
    terminal,
};

/// Topics that are examined or changed concurrently.
const CONCURRENCY: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct Extend {
    /// The broker that gets the queues. Only the topics of its cluster are extended.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
    /// Only these topics, comma-separated. `*` stands for any text.
    #[arg(short = 't', long = "topic", value_name = "PATTERNS", value_delimiter = ',')]
    topics: Vec<Pattern>,
    /// Not these topics, such as those whose classic producers use a queue selector.
    #[arg(long = "exclude", value_name = "PATTERNS", value_delimiter = ',')]
    excluded: Vec<Pattern>,
    /// Also extends FIFO topics. That keeps the order of gRPC producers, but not of classic ones.
    #[arg(long = "includeFifo")]
    include_fifo: bool,
    /// Lists the topics that it would extend or leave out, and changes nothing.
    #[arg(long = "dryRun", alias = "dry-run")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl Extend {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = one_broker(session, &self.broker).await?;
        let Some(cluster) = resolve::common_cluster(session, &broker).await? else {
            bail!(Failure::NotDone(format!("broker {broker} has not registered")));
        };
        let session = &session.within(Some(&cluster)).await?;

        let mut plan = self.plan(session, &broker, &session.brokers_of(&cluster).await?).await?;
        if self.dry_run {
            return Ok(plan.preview().line("dry run: nothing was changed"));
        }

        if let Some(blind_spot) = plan.blind_spot() {
            if self.confirmation.is_interactive() {
                terminal::show(&plan.preview().text());
            }
            terminal::warn(&blind_spot);
            self.confirmation.get(&format!("extend {} topics to {broker}", plan.pending.len()))?;
        }
        apply(session, &mut plan).await;
        Ok(plan.result())
    }

    async fn plan(&self, session: &Session, broker: &str, cluster: &[String]) -> Result<Plan> {
        let Specs { topics, groups } = Specs::read(session).await?;
        let traces = topics.get(trace::TOPIC);
        let has_trace_topic =
            traces.and_then(|topic| verdict::writable_on(topic, broker)).is_some();
        let topics: Vec<_> = topics.into_values().filter(|topic| !is_system(topic)).collect();
        self.check_patterns(&topics)?;

        let (excluded, chosen): (Vec<_>, Vec<_>) = topics
            .into_iter()
            .filter(|topic| self.topics.is_empty() || matches_any(&self.topics, topic))
            .partition(|topic| matches_any(&self.excluded, topic));
        let mut plan = Plan {
            broker: broker.to_owned(),
            excluded: excluded.into_iter().map(|topic| topic.topic).collect(),
            dry_run: self.dry_run,
            ..Plan::default()
        };

        let examiner = &Examiner {
            session,
            broker,
            cluster,
            groups: &groups,
            include_fifo: self.include_fifo,
            has_trace_topic,
        };
        let bar = progress::bar("examining topics", chosen.len() as u64);
        let mut verdicts = stream::iter(chosen)
            .map(|topic| async move { (examiner.examine(&topic).await, topic.topic) })
            .buffered(CONCURRENCY);
        while let Some((verdict, topic)) = verdicts.next().await {
            match verdict {
                Ok(Verdict::Extend { queues }) => plan.pending.push(Pending { topic, queues }),
                Ok(Verdict::Present) => plan.present.push(topic),
                Ok(Verdict::LeaveOut(reason)) => plan.left_out.push(LeftOut { topic, reason }),
                Err(refusal @ Failure::Rejected(_)) => plan.fail(topic, &refusal),
                Err(failure) => bail!(failure),
            }
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(plan)
    }

    /// A misspelled exclusion would extend the topic that it was meant to protect.
    fn check_patterns(&self, topics: &[TopicSpec]) -> Result<()> {
        for (flag, patterns) in [("--topic", &self.topics), ("--exclude", &self.excluded)] {
            let is_unused =
                |pattern: &&Pattern| !topics.iter().any(|topic| pattern.matches(&topic.topic));
            if let Some(pattern) = patterns.iter().find(is_unused) {
                bail!(Failure::Rejected(format!(
                    "{flag} \"{pattern}\" matches no topic of the cluster; retry, dead-letter and trace topics do not count"
                )));
            }
        }
        Ok(())
    }
}

/// Extends the pending topics, until one fails for another reason than a refusal.
async fn apply(session: &Session, plan: &mut Plan) {
    let bar = progress::bar("extending topics", plan.pending.len() as u64);

    while !plan.pending.is_empty() && !plan.is_interrupted() {
        let count = plan.pending.len().min(CONCURRENCY);
        let topics: Vec<_> = plan.pending.drain(..count).map(|next| next.topic).collect();
        let changes = topics.iter().map(|topic| verdict::change(topic, &plan.broker));
        let calls = changes.map(|change| specs::alter(session, specs::topic_request(change)));
        let results = join_all(calls).await;

        for (topic, result) in topics.into_iter().zip(results) {
            match result {
                Ok(_) => plan.extended.push(topic),
                Err(failure) => plan.fail(topic, &failure),
            }
        }
        bar.inc(count as u64);
    }
    bar.finish_and_clear();
}

fn matches_any(patterns: &[Pattern], topic: &TopicSpec) -> bool {
    patterns.iter().any(|pattern| pattern.matches(&topic.topic))
}

/// Each broker group gets these topics when it needs them.
fn is_system(topic: &TopicSpec) -> bool {
    topic.topic == trace::TOPIC || topic.topic.parse::<Topic>().is_ok_and(|name| is_internal(&name))
}
