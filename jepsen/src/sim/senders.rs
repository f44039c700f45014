//! Simulated producers of normal, delayed and transactional messages.

use std::time::Duration;

use broker::command::{
    Append, AppendDelayed, AppendHalf, AppendResult, Command, DelayedMessage, EndTransaction,
    NewMessage, Outcome, PutTopic, Recall, RecallOutcome, Resolver, ScheduleResult, TimerId,
    TopicConfig, Verdict,
};
use jepsen::history::{Answer, Call, Message, Resolution};
use proto::QueueId;
use proto::v2::{MessageType, Permission};
use raft::ProposeError;

use crate::clients::{Clients, body};
use crate::messages::{Kind, Serial, message_group};
use crate::node::broker_name;

/// After log time.
const DELAYS_MS: std::ops::Range<u64> = 0..3000;
/// Before anybody asks about a transaction. Nobody can be asked here.
const LEFT_ALONE_MS: u64 = 1000;

impl Clients {
    pub(crate) async fn send(self) {
        loop {
            self.pause().await;
            if self.asks() {
                self.send_one().await;
            }
        }
    }

    async fn send_one(&self) {
        let (ledger, journal) = (&self.world.ledger, &self.world.journal);
        let repeated = rand::random_ratio(1, 2);
        let (serial, first) = ledger.next(repeated);
        let (command, recorder) = (self.command(serial), &self.world.recorder);
        let asked = recorder.asks(call(serial, &command));
        match self.propose(&command).await {
            Ok(Outcome::Appended { messages, .. }) => {
                recorder.answered(asked, stored(&messages[..1]));
                self.stored(serial, messages[0]);
            }
            Ok(Outcome::Delayed { messages, .. }) => match messages[0] {
                ScheduleResult::Queued(placed) => {
                    recorder.answered(asked, stored(&[placed]));
                    self.stored(serial, placed);
                }
                ScheduleResult::Waits { timer, .. } => {
                    recorder.answered(asked, stored(&[]));
                    self.note(format_args!("message {serial} waits for its time"));
                    ledger.promised(serial);
                    if rand::random_ratio(1, 8) {
                        self.recall(serial, timer).await;
                    }
                }
            },
            Ok(Outcome::HalfAppended { transaction, .. }) => {
                recorder.answered(asked, Answer::Prepare {});
                self.end(serial, transaction).await;
            }
            Ok(Outcome::Rejected(_)) => {
                recorder.refused(asked);
                ledger.refused(serial, first);
                self.create_topic().await;
            }
            Ok(other) => journal.violated(format_args!("a send is answered with {other:?}")),
            Err(ProposeError::Unknown) => {
                self.note(format_args!("message {serial} may be stored"));
                ledger.unknown(serial);
            }
            Err(error) => {
                tracing::trace!(%error, serial, "not sent");
                recorder.refused(asked);
                ledger.refused(serial, first);
            }
        }
    }

    fn note(&self, what: impl std::fmt::Display) {
        self.world.journal.note(format_args!("node {}", self.node.id), what);
    }

    fn command(&self, serial: Serial) -> Command {
        let queue = u32::try_from(serial % u64::from(self.world.plan.queues)).expect("it is small");
        let (topic, queue) = (self.topic.clone(), QueueId(queue));
        let message = NewMessage {
            tag_hash: 0,
            key_hashes: vec![serial],
            dedupe: Some(serial.into()),
            bytes: body(serial, self.world.plan.body),
        };
        match self.world.ledger.kind(serial) {
            Kind::Normal => Command::Append(Append { topic, queue, messages: vec![message] }),
            Kind::Delayed => {
                let delay = Duration::from_millis(rand::random_range(DELAYS_MS));
                let due = self.state.read().log_time().plus(delay);
                let due = self.world.ledger.due(serial, due);
                let messages = vec![DelayedMessage { due, message }];
                Command::AppendDelayed(AppendDelayed { topic, queue, messages })
            }
            Kind::Transaction(_) => Command::AppendHalf(AppendHalf {
                topic,
                queue,
                client: "a-producer".parse().expect("a valid id"),
                first_check_ms: LEFT_ALONE_MS,
                message,
            }),
        }
    }

    fn stored(&self, serial: Serial, placed: AppendResult) {
        let place = (placed.queue.0, placed.offset.0);
        self.note(format_args!("message {serial} is stored at {place:?}"));
        self.world.ledger.acknowledged(serial, place);
    }

    /// Says what became of the transaction, if its producer ever does.
    async fn end(&self, serial: Serial, transaction: u64) {
        let Kind::Transaction(verdict) = self.world.ledger.kind(serial) else {
            let what = format_args!("message {serial} became transaction {transaction}");
            return self.world.journal.violated(what);
        };
        let Some(verdict) = verdict else { return };
        let (tx, recorder) = (Message(serial), &self.world.recorder);
        let resolution = match verdict {
            Verdict::Commit => Resolution::Commit,
            Verdict::Rollback => Resolution::Rollback,
        };
        recorder.answered(recorder.asks(Call::Decide { tx, resolution }), Answer::Decide {});
        let end = EndTransaction { transaction, verdict, by: Resolver::Producer };
        let asked = recorder.asks(Call::End { tx, resolution });
        let ended = self.propose(&Command::EndTransaction(end)).await;
        let ledger = &self.world.ledger;
        match ended {
            Ok(Outcome::TransactionEnded { .. }) => {
                recorder.answered(asked, Answer::End {});
                self.note(format_args!("transaction {transaction} with {serial}: {verdict:?}"));
                self.world.journal.count("transactions");
                if verdict == Verdict::Commit {
                    ledger.promised(serial);
                }
            }
            Ok(other) => {
                let what = format_args!("transaction {transaction}, {verdict:?}: {other:?}");
                self.world.journal.violated(what);
            }
            // Sending it again leads to the same transaction.
            Err(error) => {
                recorder.without_outcome(asked, &error);
                ledger.unknown(serial);
            }
        }
    }

    /// Takes a message back, if its time has not come yet.
    async fn recall(&self, serial: Serial, timer: TimerId) {
        let (ledger, recorder) = (&self.world.ledger, &self.world.recorder);
        let asked = recorder.asks(Call::Recall { id: Message(serial) });
        ledger.recalls(serial);
        let recall = Recall { topic: self.topic.clone(), timer };
        match self.propose(&Command::Recall(recall)).await {
            Ok(Outcome::Recalled(outcome @ (RecallOutcome::Done | RecallOutcome::Delivered))) => {
                let done = outcome == RecallOutcome::Done;
                recorder.answered(asked, Answer::Recall { done });
                ledger.recalled(serial, done);
                self.world.journal.count(if done { "recalled" } else { "recalled too late" });
            }
            Ok(other) => {
                let what = format_args!("message {serial} waits, and is recalled with {other:?}");
                self.world.journal.violated(what);
            }
            Err(error) => {
                recorder.without_outcome(asked, &error);
                if error != ProposeError::Unknown {
                    ledger.recalled(serial, false);
                }
            }
        }
    }

    async fn create_topic(&self) {
        let queues = self.world.plan.queues;
        let config = TopicConfig {
            queues,
            permission: Permission::ReadWrite,
            accepts: vec![MessageType::Normal],
            placement: vec![(broker_name(), queues)],
            version: 1,
        };
        let put = PutTopic { topic: self.topic.clone(), config, create_only: true };
        // Whoever is refused next tries again.
        let _ = self.propose(&Command::PutTopic(put)).await;
    }
}

/// What a sender asks for, as histories have it. Each transaction moves one coin.
fn call(serial: Serial, command: &Command) -> Call {
    let id = Message(serial);
    let send = |queue: QueueId, deliver_at| Call::Send {
        key: queue.0,
        ids: vec![id],
        message_group: Some(message_group(serial).to_string()),
        deliver_at,
    };
    match command {
        Command::Append(append) => send(append.queue, None),
        Command::AppendDelayed(append) => send(append.queue, Some(append.messages[0].due.0)),
        Command::AppendHalf(half) => {
            Call::Prepare { tx: id, key: half.queue.0, from: 0, to: 1, amount: 1 }
        }
        other => unreachable!("{other:?} sends nothing"),
    }
}

fn stored(placed: &[AppendResult]) -> Answer {
    Answer::Send { offsets: placed.iter().map(|one| one.offset.0).collect() }
}
