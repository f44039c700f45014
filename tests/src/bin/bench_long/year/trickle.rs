//! The permanent topics. Each gets a message a day, and every message is counted.

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use proto::v2::{self, MessageType};

use super::calls::{Calls, ack_entry};

const TOPICS: usize = 200;
const GROUPS: usize = 20;
const IN_FLIGHT: usize = 16;

/// What a topic is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    Timers,
    Transactions,
    /// Its consumer fails the first attempt.
    Retries,
    Plain,
}

#[derive(Debug)]
struct Topic {
    name: String,
    group: String,
    used_for: Use,
    /// The id of the message that was sent, and is not acknowledged yet.
    pending: Option<String>,
    sent: u64,
}

#[derive(Debug)]
pub(super) struct Trickle(Vec<Topic>);

impl Trickle {
    pub(super) async fn create(calls: &Calls) -> Result<Self> {
        let mut topics = Vec::new();
        for number in 0..TOPICS {
            let (used_for, kind) = match number % 9 {
                0 => (Use::Timers, MessageType::Delay),
                1 => (Use::Transactions, MessageType::Transaction),
                2 => (Use::Retries, MessageType::Normal),
                _ => (Use::Plain, MessageType::Normal),
            };
            let name = format!("trickle-{number}");
            let group = format!("readers-{}", number % GROUPS);
            calls.create_topic(&name, &[kind]).await?;
            topics.push(Topic { name, group, used_for, pending: None, sent: 0 });
        }
        Ok(Self(topics))
    }

    /// Serves the topics whose turn it is in this step of a day.
    pub(super) async fn step(&mut self, calls: &Calls, step: usize, steps: usize) -> Result<()> {
        let topics = stream::iter(self.0.iter_mut().skip(step).step_by(steps));
        topics.map(|topic| topic.serve(calls)).buffer_unordered(IN_FLIGHT).try_collect().await
    }

    /// Consumes what is left, and returns the number of all messages.
    pub(super) async fn drain(&mut self, calls: &Calls) -> Result<u64> {
        for topic in &mut self.0 {
            topic.consume(calls).await?;
        }
        Ok(self.0.iter().map(|topic| topic.sent).sum())
    }
}

impl Topic {
    async fn serve(&mut self, calls: &Calls) -> Result<()> {
        // A delayed or failed message of yesterday, which is in tiered storage by now.
        self.consume(calls).await?;
        let sent = match self.used_for {
            Use::Timers => calls.send(&self.name, MessageType::Delay).await?,
            Use::Transactions => calls.send_committed(&self.name).await?,
            Use::Retries | Use::Plain => calls.send(&self.name, MessageType::Normal).await?,
        };
        self.pending = Some(sent.message_id);
        self.sent += 1;
        match self.used_for {
            Use::Timers => Ok(()),
            Use::Retries => self.receive(calls).await.map(drop),
            Use::Transactions | Use::Plain => self.consume(calls).await,
        }
    }

    /// Receives the pending message, and checks that no other comes.
    async fn receive(&self, calls: &Calls) -> Result<v2::SystemProperties> {
        let received = calls.receive(&self.group, &self.name).await?;
        let id = &received.message_id;
        ensure!(Some(id) == self.pending.as_ref(), "{} delivered {id} again", self.name);
        Ok(received)
    }

    async fn consume(&mut self, calls: &Calls) -> Result<()> {
        // The step of the clock may reach the leader between a delivery and its acknowledgement.
        for _ in 0..2 {
            if self.pending.is_some() {
                let entries = vec![ack_entry(&self.receive(calls).await?)];
                let status =
                    calls.rpc.ack(&self.group, &self.name, entries).await?.remove(0).status;
                self.pending
                    .take_if(|_| status.is_some_and(|status| status.code() == v2::Code::Ok));
            }
        }
        ensure!(self.pending.is_none(), "{} refuses an acknowledgement", self.name);
        Ok(())
    }
}
