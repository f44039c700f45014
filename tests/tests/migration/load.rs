//! Runs the Java and Go clients, and checks their output.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use proto::clock::wall_now;
use tests::{eventually, process::Process, security::secret_key};

use crate::apache::{Apache, NAME_SERVERS, TIMEOUT};

/// Each has a consumer group of the same name, with the members 0 and 1.
pub(crate) const TOPICS: [&str; 8] =
    ["plain", "ordered", "half", "broadcast", "request", "go-plain", "go-ordered", "go-broadcast"];
/// A message's ordering key is its number modulo this.
const KEYS: u32 = 7;

#[derive(Default)]
struct History {
    /// The broker and the start time of each acknowledged send, by number.
    sent: BTreeMap<u32, (String, u64)>,
    /// The member and the number of each delivery, in order.
    got: Vec<(u32, u32)>,
}

pub(crate) struct Load {
    clients: [Process; 2],
    sending: PathBuf,
}

impl Load {
    pub(crate) async fn start(
        apache: &Apache,
        (class_path, go): &(String, PathBuf),
        home: &Path,
    ) -> Self {
        let sending = home.join("sending");
        let at = home.display();
        let hosts = apache.home.hosts_property();
        let java = format!(
            "java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Duser.home={at} -D{hosts} -cp {class_path} MoveLoad"
        );
        let clients = [("java", java), ("go", go.display().to_string())].map(|(name, program)| {
            let name_servers = NAME_SERVERS.join(";");
            let secret = secret_key("application");
            let line = format!(
                "HOME={at} {program} {name_servers} application {secret} {}",
                sending.display()
            );
            let arguments = line.split(' ').map(Into::into).collect();
            let mut client = Process::new(
                name.into(),
                "env".into(),
                arguments,
                home.join(format!("{name}.log")),
            );
            client.start();
            client
        });
        for client in &clients {
            eventually("the client starts", TIMEOUT, async || {
                if client.log().lines().any(|line| line == "ready") {
                    Ok(())
                } else {
                    Err(client.tail())
                }
            })
            .await;
        }
        fs::write(&sending, "").unwrap();
        let load = Self { clients, sending };
        load.await_sends_to("old-").await;
        load
    }

    fn output(&self) -> String {
        let complete_lines = |log: String| log[..log.rfind('\n').map_or(0, |at| at + 1)].to_owned();
        self.clients.iter().map(Process::log).map(complete_lines).collect()
    }

    fn histories(&self) -> BTreeMap<&'static str, History> {
        let mut all = BTreeMap::from(TOPICS.map(|topic| (topic, History::default())));
        for line in self.output().lines() {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["sent", topic, number, broker, at] => {
                    all.get_mut(topic)
                        .unwrap()
                        .sent
                        .insert(number.parse().unwrap(), (broker.to_owned(), at.parse().unwrap()));
                }
                ["got", topic, member, number] => {
                    all.get_mut(topic)
                        .unwrap()
                        .got
                        .push((member.parse().unwrap(), number.parse().unwrap()));
                }
                _ => {}
            }
        }
        all
    }

    pub(crate) fn failed_sends(&self) -> Vec<String> {
        self.output()
            .lines()
            .filter(|line| line.starts_with("failed "))
            .map(str::to_owned)
            .collect()
    }

    /// Waits until every topic has new sends, all to brokers with this prefix. Returns the start time of
    /// the last send to another broker.
    pub(crate) async fn await_sends_to(&self, prefix: &str) -> u64 {
        // A request does not tell its broker.
        let now = wall_now().0;
        let is_there = |broker: &str| broker == "-" || broker.starts_with(prefix);
        eventually("sends arrive", TIMEOUT, async || {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            let histories = self.histories();
            for (topic, History { sent, .. }) in &histories {
                let recent =
                    sent.values().rev().take_while(|(broker, at)| is_there(broker) && *at > now);
                if recent.count() < 20 {
                    return Err(format!(
                        "{topic}: {:?}; {:?}",
                        sent.last_key_value(),
                        self.failed_sends().last()
                    ));
                }
            }
            let all = histories.values().flat_map(|history| history.sent.values());
            Ok(all.filter(|(broker, _)| !is_there(broker)).map(|(_, at)| *at).max().unwrap_or(0))
        })
        .await
    }

    /// Stops sending, and checks that every acknowledged message arrives, each key's in order.
    pub(crate) async fn verify(&mut self) -> String {
        fs::remove_file(&self.sending).unwrap();
        let histories = eventually("no message is lost", TIMEOUT, async || {
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            let histories = self.histories();
            for (topic, History { sent, got }) in &histories {
                let got = BTreeSet::from_iter(got);
                let is_lost = |number: u32| {
                    (0..2).filter(|member| got.contains(&(*member, number))).count() < copies(topic)
                };
                let lost: Vec<_> = sent.iter().filter(|(number, _)| is_lost(**number)).collect();
                if !lost.is_empty() {
                    return Err(format!(
                        "{topic} lacks {}: {:?}",
                        lost.len(),
                        &lost[..lost.len().min(20)]
                    ));
                }
            }
            Ok(histories)
        })
        .await;
        assert!(self.clients.iter_mut().all(Process::is_running));
        for topic in ["ordered", "go-ordered"] {
            let History { sent, got } = &histories[topic];
            let mut seen = BTreeSet::new();
            let mut last = BTreeMap::new();
            // A rebalance may deliver a message again.
            for (_, number) in
                got.iter().filter(|(_, number)| sent.contains_key(number) && seen.insert(*number))
            {
                let before = last.insert(number % KEYS, number);
                assert!(
                    before < Some(number),
                    "{topic}: {number} {:?} after {before:?}",
                    sent[number]
                );
            }
        }
        let counts = histories.iter().map(|(topic, History { sent, got })| {
            format!(
                "{topic}: {} sent, {} duplicates\n",
                sent.len(),
                got.len() - sent.len() * copies(topic)
            )
        });
        counts.collect()
    }
}

fn copies(topic: &str) -> usize {
    if topic.ends_with("broadcast") { 2 } else { 1 }
}
