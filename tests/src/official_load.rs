//! Official clients that send and receive while a test changes the cluster.

use std::collections::HashSet;
use std::time::Duration;

use jepsen::{Anomaly, History};

use crate::official::{Language, Official};
use crate::{Cluster, eventually, scaled};

const SENDERS: [Language; 2] = [Language::Python, Language::Node];
/// Their consumer group.
const GROUP: &str = "audit";
const TIMEOUT: Duration = Duration::from_secs(90);

/// Running official producers and one consumer.
#[derive(Debug)]
pub struct Load {
    producers: Vec<Official>,
    consumer: Official,
}

impl Load {
    /// Starts them, and waits until messages are stored. The topic must exist.
    pub async fn on(cluster: &Cluster, topic: &str) -> Load {
        let access_point = cluster.nameservers[0].address.to_string();
        let start = |language: Language, mode: &str, more: &[(&str, &str)]| {
            let mut options = vec![("endpoints", access_point.as_str()), ("topic", topic)];
            options.extend(more);
            Official::start(language, mode, cluster.scratch.path(), &options, &[], None)
        };
        let producer = |language: Language| {
            start(
                language,
                "produce",
                &[("prefix", language.name()), ("interval-ms", scaled("40", "10"))],
            )
        };
        let producers = SENDERS.map(producer).into_iter().collect();
        let consumer = start(Language::Python, "simple", &[("group", GROUP)]);
        let mut load = Load { producers, consumer };
        load.goes_on(20).await;
        load
    }

    /// Waits until every producer has `further` more sends acknowledged.
    pub async fn goes_on(&mut self, further: usize) {
        for producer in &mut self.producers {
            let now = producer.of("sent").len();
            producer.has("sent", now + further, TIMEOUT).await;
        }
    }

    /// Waits until the consumer has received everything that is acknowledged now. With
    /// `log.expire_unread`, a test that fills the log must not outrun the consumer.
    pub async fn catches_up(&self) {
        let bodies =
            |client: &Official, event| client.of(event).into_iter().filter_map(|line| line.body);
        let sent: HashSet<String> =
            self.producers.iter().flat_map(|producer| bodies(producer, "sent")).collect();
        eventually("the consumer catches up", TIMEOUT, async || {
            let received = bodies(&self.consumer, "received").collect();
            match sent.difference(&received).count() {
                0 => Ok(()),
                missing => Err(format!("{missing} missing")),
            }
        })
        .await;
    }

    /// Ends the load: everything acknowledged arrives, and the replicas agree.
    ///
    /// # Panics
    /// When they do not.
    pub async fn ends(mut self, cluster: Cluster) {
        for producer in &mut self.producers {
            producer.kill().await;
        }
        let senders = SENDERS.map(Language::name);
        let verdict = eventually("everything acknowledged is received", TIMEOUT, async || {
            let mut history = History::default();
            for producer in &self.producers {
                producer.enter(&mut history, "", &senders);
                producer.enter_unfinished(&mut history, &senders);
            }
            self.consumer.enter(&mut history, GROUP, &senders);
            let verdict = jepsen::check(&history, &[GROUP]);
            if verdict.lost() == 0 { Ok(verdict) } else { Err(verdict.to_string()) }
        })
        .await;
        let anomalies: Vec<_> = verdict
            .anomalies
            .iter()
            .filter(|anomaly| !matches!(anomaly, Anomaly::Vanished { .. }))
            .collect();
        assert!(anomalies.is_empty(), "{anomalies:#?}");
        eprintln!("official clients: {verdict}");
        cluster.finish().await;
    }

    /// Continues with the leader down, which needs both other replicas in a group of three, and
    /// ends.
    ///
    /// # Panics
    /// As [`Load::ends`].
    pub async fn ends_without_the_leader(mut self, cluster: Cluster) {
        let (leader, status) = cluster.leader().await;
        leader.kill();
        cluster.leader_after(status.term).await;
        self.goes_on(30).await;
        leader.start();
        self.ends(cluster).await;
    }

    /// Sends that failed permanently.
    #[must_use]
    pub fn failed(&self) -> Vec<String> {
        let of = |producer: &Official| {
            let failed = producer.of("failed").into_iter();
            failed.map(|line| format!("{}: {line:?}", producer.language.name())).collect::<Vec<_>>()
        };
        self.producers.iter().flat_map(of).collect()
    }
}
