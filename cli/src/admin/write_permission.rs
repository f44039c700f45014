//! wipeWritePerm, addWritePerm: all topics of a broker at once.

use anyhow::{Result, bail};
use clap::Args;
use proto::{
    Topic,
    admin::{PutTopicRequest, TopicConfig, TopicInfo},
};
use serde_json::json;

use super::{Session, cluster, members::Consent, topic};
use crate::{failure::Failure, output::Report};

#[derive(Debug, Args)]
pub struct Wipe {
    /// The broker's name. Its stored messages are still delivered.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
    #[command(flatten)]
    consent: Consent,
}

impl Wipe {
    /// Topics that no other broker takes messages of stay open: closing them would stop producers.
    pub(super) async fn run(self, session: &Session) -> Result<Report> {
        let broker = one_broker(session, &self.broker).await?;
        let topics = topic::topics(session).await?;
        // Dead letters are the broker's own: what it still delivers may be given up there.
        let open = topics
            .into_iter()
            .filter(|topic| queues(topic, &broker) > Some(0) && !holds_dead_letters(topic));
        let (elsewhere, alone): (Vec<_>, Vec<_>) = open.partition(|topic| {
            topic.placement.iter().any(|place| place.broker_name != broker && place.queues > 0)
        });
        if !elsewhere.is_empty() {
            let many = elsewhere.len();
            self.consent.get(&format!("remove write permission on {broker} from {many} topics"))?;
        }
        let mut closed = Vec::new();
        for topic in elsewhere {
            closed.push(put(session, topic, &broker, 0).await?);
        }
        let alone: Vec<String> = alone.iter().map(|topic| topic::name(topic).to_owned()).collect();
        let json = json!({ "broker": broker, "closed": closed, "alone": alone });
        let line = match closed.is_empty() {
            true => format!("nothing was closed on {broker}"),
            false => format!("{broker} is no longer writable for {}", listed(&closed)),
        };
        let report = Report::new(json).line(line);
        Ok(match alone.is_empty() {
            true => report,
            false => report.failing(format!(
                "{broker} is the only writable broker of {}: add another one first with \
                 updateTopic -t TOPIC -b BROKER",
                listed(&alone)
            )),
        })
    }
}

#[derive(Debug, Args)]
pub struct Add {
    /// The broker's name.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
}

impl Add {
    /// With as many queues as a topic has where it has most: which of them it had here is forgotten
    /// once they are read to their end.
    pub(super) async fn run(self, session: &Session) -> Result<Report> {
        let broker = one_broker(session, &self.broker).await?;
        let mut opened = Vec::new();
        for topic in topic::topics(session).await? {
            if queues(&topic, &broker) != Some(0) {
                continue;
            }
            let most = topic.placement.iter().map(|place| place.queues).max();
            opened.push(put(session, topic, &broker, most.unwrap_or(0).max(1)).await?);
        }
        let line = match opened.is_empty() {
            true => format!("nothing was closed on {broker}"),
            false => format!("{broker} is writable again for {}", listed(&opened)),
        };
        Ok(Report::new(json!({ "broker": broker, "opened": opened })).line(line))
    }
}

async fn one_broker(session: &Session, name: &str) -> Result<String> {
    let mut names = cluster::broker_names(session, name).await?;
    if names.len() > 1 {
        bail!("-b names {} brokers; name one", names.len());
    }
    Ok(names.remove(0))
}

fn holds_dead_letters(topic: &TopicInfo) -> bool {
    topic::name(topic).parse::<Topic>().is_ok_and(|name| name.is_dead_letters())
}

/// That take messages; nothing where the broker does not have the topic.
fn queues(topic: &TopicInfo, broker: &str) -> Option<u32> {
    topic.placement.iter().find(|place| place.broker_name == broker).map(|place| place.queues)
}

/// The topic's name, once it has so many queues there that take messages.
async fn put(
    session: &Session,
    topic: TopicInfo,
    broker: &str,
    queues: u32,
) -> Result<String, Failure> {
    let config = TopicConfig { queues, ..topic.config.unwrap_or_default() };
    let name = config.topic.clone();
    let request = PutTopicRequest {
        config: Some(config),
        broker_names: vec![broker.to_owned()],
        ..PutTopicRequest::default()
    };
    let answer = session.call(request, |mut c, r| async move { c.put_topic(r).await }).await?;
    Failure::of(answer.error)?;
    Ok(name)
}

fn listed(topics: &[String]) -> String {
    match topics {
        [one] => format!("topic {one}"),
        all => format!("{} topics ({})", all.len(), all.join(", ")),
    }
}
