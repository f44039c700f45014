//! A topic that nobody consumes. Its messages keep old segments, and the leader releases the dead
//! ones between them, so the logs get gaps.

use std::time::Duration;

use broker_state::machine::base::level::{self, RaiseLevel};
use broker_state::machine::{Append, Command, NewMessage, ReleaseSegments};
use proto::{QueueId, QueueOffset, Topic};
use raft::LogOffset;
use tokio::time::sleep;

use crate::clients::{Clients, body};

const TOPIC: &str = "backlog";
const QUEUE: QueueId = QueueId(0);
const INTERVAL: Duration = Duration::from_millis(300);
/// A message is sent in one of this many rounds, so that most segments get none.
const SEND_EVERY: u32 = 6;

impl Clients {
    /// A failed proposal is repeated in a later round.
    pub(crate) async fn keep_backlog(self) {
        let topic: Topic = TOPIC.parse().expect("a valid name");
        loop {
            sleep(INTERVAL).await;
            if !self.should_request() || !self.read_barrier().await {
                continue;
            }
            self.read_backlog(&topic);

            if self.state.read().level() < level::LEVEL {
                let _ =
                    self.propose(&Command::RaiseLevel(RaiseLevel { level: level::LEVEL })).await;
            } else if self.state.read().topic(&topic).is_none() {
                self.create_topic(topic.clone(), 1).await;
            } else {
                let _ = self.propose(&self.next_backlog_command(&topic)).await;
            }
        }
    }

    fn next_backlog_command(&self, topic: &Topic) -> Command {
        let is_empty = self.state.read().retained_of(topic).references == 0;
        if !is_empty && !rand::random_ratio(1, SEND_EVERY) {
            return Command::ReleaseSegments(ReleaseSegments { below: LogOffset(u64::MAX) });
        }

        let bytes = body(rand::random(), self.world.plan.body);
        let message = NewMessage { tag_hash: 0, key_hashes: Vec::new(), dedupe: None, bytes };
        Command::Append(Append { topic: topic.clone(), queue: QUEUE, messages: vec![message] })
    }

    /// Every message of the backlog must be in this replica's log, and intact.
    fn read_backlog(&self, topic: &Topic) {
        let journal = &self.world.journal;
        let entries = self.state.read().scan(topic, QUEUE, QueueOffset(0), 1024);
        let entries = entries.unwrap_or_else(|error| {
            journal.violated(format_args!("the backlog cannot be read: {error}"));
            Vec::new()
        });
        for entry in &entries {
            self.read_body(entry);
        }

        if self.has_gap() {
            journal.count("reads beside gaps");
        }
    }
}
