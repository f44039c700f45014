//! reassignTopic: moves all writable queues of a topic to another broker, in order.

use std::time::Duration;

use anyhow::Result;
use clap::Args;
use proto::{
    Topic,
    admin::{AlterSpecRequest, TopicHost, TopicSpec},
};
use serde::Serialize;

use super::{queue_counts, write_permission::one_broker};
use crate::{
    admin::{
        session::{Session, specs},
        ui::{confirmation::Confirmation, progress},
    },
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct Reassign {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// The broker that takes the topic. It must have none of its writable queues yet.
    #[arg(short = 'b', long = "brokerName")]
    broker: String,
    /// How long clients get to learn of the new queues before the sends go there. A classic consumer
    /// that needs longer pauses until it has.
    #[arg(long = "routeRefresh", value_name = "SECONDS", default_value_t = 35, value_parser = proto::units::parse_seconds::<u32>)]
    route_refresh: u32,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Serialize)]
struct Reassigned<'a> {
    topic: &'a str,
    broker: &'a str,
    queues: u32,
    history_on: &'a [&'a str],
}

impl Reassign {
    /// Each step may be repeated.
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let broker = one_broker(session, &self.broker).await?;
        let planned = specs::alter(session, self.request(&broker, true)).await?.topic;
        let mut hosts = planned.unwrap_or_default().hosts.into_iter();
        let target = hosts.find(|host| host.broker_name == broker).unwrap_or_default();
        let queues = target.write_queues();
        let before = queue_counts::list(session, self.topic.as_str()).await?;
        let has_moved = before
            .iter()
            .any(|config| config.broker_name == broker && config.write_queues == queues);
        if !has_moved {
            let topic = &self.topic;
            self.confirmation
                .get(&format!("move the {queues} writable queues of {topic} to {broker}"))?;
            self.announce(session, &target).await?;
        }
        let moved = specs::alter(session, self.request(&broker, false)).await?.topic;
        let counts = queue_counts::of_spec(moved);
        let former =
            counts.iter().map(|config| config.broker_name.as_str()).filter(|name| *name != broker);
        let former: Vec<_> = former.collect();

        let json =
            Reassigned { topic: self.topic.as_str(), broker: &broker, queues, history_on: &former };
        let mut report = Report::new(json)
            .line(format!("sends to {} go to {queues} queues on {broker}", self.topic));
        if !former.is_empty() {
            report = report.line(format!(
                "earlier messages stay on {} until they expire; ordered consumers, and all that pull, finish them first (see handoverStatus)",
                former.join(", ")
            ));
        }
        Ok(queue_counts::shown(report, &counts, &[]))
    }

    /// Makes the new queues readable, and waits for the consumers to find them.
    async fn announce(&self, session: &Session, target: &TopicHost) -> Result<()> {
        if self.route_refresh == 0 {
            return Ok(());
        }
        let mut host = target.clone();
        host.write_queues = Some(0);
        host.options = None;
        let mut change = self.change();
        change.hosts = vec![host];
        specs::alter(session, specs::topic_request(change)).await?;
        let seconds = self.route_refresh;
        let spinner =
            progress::spinner(format!("waiting {seconds} s for clients to refresh their routes"));
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
        spinner.finish_and_clear();
        Ok(())
    }

    fn change(&self) -> TopicSpec {
        TopicSpec { topic: self.topic.to_string(), ..Default::default() }
    }

    fn request(&self, broker: &str, dry_run: bool) -> AlterSpecRequest {
        let mut request = specs::topic_request(self.change());
        broker.clone_into(&mut request.reassign_to);
        request.dry_run = dry_run;
        request
    }
}
