//! The changes of queues in one round. Each hands keys and message groups over to other queues.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use crate::client::routed::Routed;
use crate::operator::history::{Action, Outcome};
use crate::operator::mixed::catalog::{JOURNAL, POSTINGS, QUEUES, RESIZED, Topic};
use crate::operator::mqadmin::{Mqadmin, RETRY_PAUSE};
use crate::operator::queues::{FIRST, SECOND};

/// How long a request of Apache's tool is repeated.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub(super) enum Change {
    Extend,
    GrowWithApacheTool,
    Shrink,
    LeaveFirst,
    ReturnToFirst,
}

pub(super) const CHANGES: [Change; 5] = [
    Change::Extend,
    Change::GrowWithApacheTool,
    Change::Shrink,
    Change::LeaveFirst,
    Change::ReturnToFirst,
];

impl Change {
    pub(super) async fn make(self, mqadmin: &Mqadmin<'_>) -> Result<()> {
        match self {
            Self::Extend => {
                resize(mqadmin, Action::Extend, SECOND, QUEUES).await?;
                reassign(mqadmin, &[JOURNAL], SECOND).await
            }
            Self::GrowWithApacheTool => {
                for topic in RESIZED {
                    update_with_apache_tool(mqadmin, topic, FIRST, QUEUES + 1).await?;
                }
                // These requests name no change, so they must not take the topic's order away.
                for broker in POSTINGS.brokers {
                    update_with_apache_tool(mqadmin, POSTINGS, broker, QUEUES).await?;
                }
                Ok(())
            }
            Self::Shrink => resize(mqadmin, Action::Shrink, FIRST, 1).await,
            Self::LeaveFirst => resize(mqadmin, Action::Close, FIRST, 0).await,
            Self::ReturnToFirst => {
                reassign(mqadmin, &[JOURNAL], FIRST).await?;
                reassign(mqadmin, &RESIZED, FIRST).await
            }
        }
    }
}

async fn resize(mqadmin: &Mqadmin<'_>, action: Action, broker: &str, queues: u32) -> Result<()> {
    for topic in RESIZED {
        mqadmin
            .apply(action, &format!("updateTopic -t {} -b {broker} -w {queues}", topic.name))
            .await?;
    }
    Ok(())
}

async fn reassign(mqadmin: &Mqadmin<'_>, topics: &[Topic], broker: &str) -> Result<()> {
    for topic in topics {
        let line = format!("reassignTopic -t {} -b {broker} --routeRefresh 0 --yes", topic.name);
        mqadmin.apply(Action::Reassign, &line).await?;
    }
    Ok(())
}

/// Repeats the request until it succeeds.
async fn update_with_apache_tool(
    mqadmin: &Mqadmin<'_>,
    topic: Topic,
    broker: &str,
    queues: u32,
) -> Result<()> {
    let mut tool = Routed::new(mqadmin.nameserver, "apache-mqadmin");
    let what =
        format!("Apache's updateTopic -t {} -b {broker} -r {queues} -w {queues}", topic.name);

    let since = Instant::now();
    loop {
        let outcome = Outcome::of(&tool.update_topic(topic.name, broker, queues).await);
        mqadmin.history.record_action(Action::ApacheUpdate, what.clone(), outcome.clone());
        if outcome == Outcome::Ok {
            return Ok(());
        }

        ensure!(since.elapsed() < REQUEST_TIMEOUT, "{what}: {outcome:?}");
        sleep(RETRY_PAUSE).await;
    }
}
