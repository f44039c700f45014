//! Simulated producers of normal, delayed and transactional messages.

use std::time::Duration;

use broker_state::machine::{
    Append, AppendDelayed, AppendHalf, AppendResult, Command, DelayedMessage, EndTransaction,
    NewMessage, Outcome, PutTopic, Recall, RecallOutcome, Resolver, ScheduleResult, TimerId,
    TopicConfig, Verdict,
};
use jepsen::history::{Call, Message, Resolution, Response};
use proto::v2::{MessageType, Permission};
use proto::{QueueId, Topic};
use raft::ProposeError;

use crate::clients::{Clients, body};
use crate::messages::{Kind, Serial, message_group};
use crate::node::broker_name;

/// The range of delivery delays, relative to log time.
const DELAYS_MS: std::ops::Range<u64> = 0..3000;
/// The delay before the first transaction check. No producer responds to checks here.
const FIRST_CHECK_MS: u64 = 1000;

impl Clients {
    pub(crate) async fn send(self) {
        loop {
            self.pause().await;
            if self.should_request() {
                self.send_one().await;
            }
        }
    }

    async fn send_one(&self) {
        let ledger = &self.world.ledger;
        let repeated = rand::random_ratio(1, 2);
        let (serial, first) = ledger.next(repeated);
        let command = self.command(serial);
        let recorder = &self.world.recorder;
        let invocation = recorder.invoke(call(serial, &command));
        match self.propose(&command).await {
            Ok(Outcome::Appended { messages, .. }) => {
                recorder.ok(invocation, send_response(&messages[..1]));
                self.acknowledge(serial, messages[0]);
            }
            Ok(Outcome::Delayed { messages, .. }) => match messages[0] {
                ScheduleResult::Queued(placed) => {
                    recorder.ok(invocation, send_response(&[placed]));
                    self.acknowledge(serial, placed);
                }
                ScheduleResult::Waits { timer, .. } => {
                    recorder.ok(invocation, send_response(&[]));
                    self.note(format_args!("message {serial} is scheduled"));
                    ledger.pending(serial);
                    if rand::random_ratio(1, 8) {
                        self.recall(serial, timer).await;
                    }
                }
            },
            Ok(Outcome::HalfAppended { transaction, .. }) => {
                recorder.ok(invocation, Response::Prepare {});
                self.end_transaction(serial, transaction).await;
            }
            Ok(Outcome::Rejected(_)) => {
                recorder.fail(invocation);
                ledger.rejected(serial, first);
                self.create_topic(self.topic.clone(), self.world.plan.queues).await;
            }
            Ok(other) => self.unexpected("a send", &other),
            Err(ProposeError::Unknown) => {
                self.note(format_args!("message {serial} may be stored"));
                ledger.unknown(serial);
            }
            Err(error) => {
                tracing::trace!(%error, serial, "not sent");
                recorder.fail(invocation);
                ledger.rejected(serial, first);
            }
        }
    }

    fn command(&self, serial: Serial) -> Command {
        let queue = u32::try_from(serial % u64::from(self.world.plan.queues)).expect("few queues");
        let topic = self.topic.clone();
        let queue = QueueId(queue);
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
                first_check_ms: FIRST_CHECK_MS,
                message,
            }),
        }
    }

    fn acknowledge(&self, serial: Serial, placed: AppendResult) {
        let position = (placed.queue.0, placed.offset.0);
        self.note(format_args!("message {serial} is stored at {position:?}"));
        self.world.ledger.acknowledged(serial, position);
    }

    /// Commits or rolls back the transaction, unless its producer abandons it.
    async fn end_transaction(&self, serial: Serial, transaction: u64) {
        let Kind::Transaction(verdict) = self.world.ledger.kind(serial) else {
            let violation = format_args!("message {serial} became transaction {transaction}");
            return self.world.journal.violated(violation);
        };
        let Some(verdict) = verdict else { return };
        let tx = Message(serial);
        let recorder = &self.world.recorder;
        let resolution = match verdict {
            Verdict::Commit => Resolution::Commit,
            Verdict::Rollback => Resolution::Rollback,
        };
        recorder.ok(recorder.invoke(Call::Decide { tx, resolution }), Response::Decide {});
        let end = EndTransaction { transaction, verdict, by: Resolver::Producer };
        let invocation = recorder.invoke(Call::End { tx, resolution });
        let ended = self.propose(&Command::EndTransaction(end)).await;
        let ledger = &self.world.ledger;
        match ended {
            Ok(Outcome::TransactionEnded { .. }) => {
                recorder.ok(invocation, Response::End {});
                self.note(format_args!("transaction {transaction} with {serial}: {verdict:?}"));
                self.world.journal.count("transactions");
                if verdict == Verdict::Commit {
                    ledger.pending(serial);
                }
            }
            Ok(other) => self.unexpected(format_args!("{verdict:?} of {transaction}"), &other),
            // A retry of the send returns the same transaction.
            Err(error) => {
                recorder.proposal_failed(invocation, &error);
                ledger.unknown(serial);
            }
        }
    }

    /// Recalls a delayed message, which succeeds if it is not yet due.
    async fn recall(&self, serial: Serial, timer: TimerId) {
        let ledger = &self.world.ledger;
        let recorder = &self.world.recorder;
        let invocation = recorder.invoke(Call::Recall { id: Message(serial) });
        ledger.recall_started(serial);
        let recall = Recall { topic: self.topic.clone(), timer };
        match self.propose(&Command::Recall(recall)).await {
            Ok(Outcome::Recalled(outcome @ (RecallOutcome::Done | RecallOutcome::Delivered))) => {
                let done = outcome == RecallOutcome::Done;
                recorder.ok(invocation, Response::Recall { done });
                ledger.recalled(serial, done);
                self.world.journal.count(if done { "recalled" } else { "recalled too late" });
            }
            Ok(other) => self.unexpected(format_args!("recalling message {serial}"), &other),
            Err(error) => {
                recorder.proposal_failed(invocation, &error);
                if error != ProposeError::Unknown {
                    ledger.recalled(serial, false);
                }
            }
        }
    }

    pub(crate) async fn create_topic(&self, topic: Topic, queues: u32) {
        let config = TopicConfig {
            queues,
            permission: Permission::ReadWrite,
            accepts: vec![MessageType::Normal],
            placement: vec![(broker_name(), queues)],
            version: 1,
        };
        let put = PutTopic { topic, config, create_only: true };
        // On failure, the next rejected sender retries.
        let _ = self.propose(&Command::PutTopic(put)).await;
    }
}

/// The history's operation for a send command. Each transaction transfers an amount of 1.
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
        other => unreachable!("{other:?} is not a send"),
    }
}

fn send_response(placed: &[AppendResult]) -> Response {
    Response::Send { offsets: placed.iter().map(|one| one.offset.0).collect() }
}
