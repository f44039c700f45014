//! Groups admitted messages into commands.

use proto::{QueueId, Topic};

use super::submission::{Incoming, Kind, Source, Submission};
use super::target::Target;
use crate::machine::{
    Append, AppendDeadLetter, AppendDelayed, AppendHalf, AppendManyKeys, Command, DelayedMessage,
    KeyMode, KeyedSend, LiteCommand, NewMessage, PlacedSend, SendBack, Sends,
};
use crate::operations::handover::EarlierKey;
use crate::operations::messages::key_index;

/// No further plain send is added to a command of this many messages, or of this size.
const COMMAND_MESSAGES: usize = 4096;
const COMMAND_BYTES: usize = 256 << 10;

/// The messages of one command. There is at least one, and all have the same queue and kind.
pub(super) struct Draft<'a> {
    pub(super) target: &'a Target,
    pub(super) source: Source,
    pub(super) messages: Vec<Incoming>,
    bytes: usize,
}

pub(super) fn add_to_drafts<'a>(drafts: &mut Vec<Draft<'a>>, submission: Submission<'a>) {
    let Submission { target, source, messages, .. } = submission;

    for (position, incoming) in messages.into_iter().enumerate() {
        let bytes = incoming.message.bytes.len();
        let open =
            drafts.last_mut().filter(|last| position > 0 || last.is_shared_with(target, source));
        match open {
            Some(last) if last.queue() == incoming.queue && *last.kind() == incoming.kind => {
                last.messages.push(incoming);
                last.bytes += bytes;
            }
            _ => drafts.push(Draft { target, source, messages: vec![incoming], bytes }),
        }
    }
}

impl Draft<'_> {
    fn queue(&self) -> QueueId {
        self.messages[0].queue
    }

    pub(super) fn kind(&self) -> &Kind {
        &self.messages[0].kind
    }

    /// The number of requests whose messages it holds.
    pub(super) fn requests(&self) -> usize {
        if self.source == Source::Plain { self.messages.len() } else { 1 }
    }

    /// Whether another request may join it. A conflict would reject the command for all of them.
    fn is_shared_with(&self, target: &Target, source: Source) -> bool {
        let are_plain = self.source == Source::Plain && source == Source::Plain;
        let has_room = self.messages.len() < COMMAND_MESSAGES && self.bytes < COMMAND_BYTES;

        are_plain && has_room && std::ptr::eq(self.target, target) && !target.refuses_conflicts()
    }

    /// The messages that the command holds.
    pub(super) fn proposed(&self) -> impl Iterator<Item = &Incoming> {
        self.messages.iter().filter(|incoming| stored_elsewhere(incoming).is_none())
    }

    /// Returns `None` if other broker groups have all messages. The command takes their index keys.
    pub(super) fn take_command(&mut self) -> Option<Command> {
        let mut messages = Vec::with_capacity(self.messages.len());
        for incoming in &mut self.messages {
            if stored_elsewhere(incoming).is_none() {
                let key_hashes = std::mem::take(&mut incoming.message.key_hashes);
                messages.push(NewMessage { key_hashes, ..incoming.message.clone() });
            }
        }

        (!messages.is_empty()).then(|| self.command(self.target.topic.clone(), messages))
    }

    fn command(&self, topic: Topic, mut messages: Vec<NewMessage>) -> Command {
        let has_many_keys =
            matches!(self.kind(), Kind::Queued(_)) && key_index::has_many(&messages);
        if !has_many_keys {
            for message in &mut messages {
                key_index::shorten(&mut message.key_hashes);
            }
        }

        let queue = self.queue();
        let send = match self.kind().clone() {
            Kind::Queued(_) if has_many_keys => {
                Sends::ManyKeys(AppendManyKeys(Append { topic, queue, messages }))
            }
            Kind::Queued(_) => Sends::Append(Append { topic, queue, messages }),
            Kind::Delayed => {
                let times = self.proposed().map(|incoming| incoming.due);
                let delayed =
                    times.zip(messages).map(|(due, message)| DelayedMessage { due, message });
                Sends::Delayed(AppendDelayed { topic, queue, messages: delayed.collect() })
            }
            Kind::Half { sender: client, first_check_ms } => Sends::Half(AppendHalf {
                topic,
                queue,
                client,
                first_check_ms,
                message: only(messages),
            }),
            // These two are for topics that have no placement.
            Kind::Lite(lite_topic) => {
                let append = Append { topic, queue, messages };
                return Command::Lite(LiteCommand::Append { lite_topic, append });
            }
            Kind::DeadLetter { group, attempts } => {
                let message = only(messages);
                let letter =
                    AppendDeadLetter { group, topic, queue: SendBack::QUEUE, attempts, message };
                return Command::AppendDeadLetter(letter);
            }
        };

        self.with_placement(send)
    }

    /// Adds the keys, and the topic's version if the choice of the queue depends on it.
    fn with_placement(&self, send: Sends) -> Command {
        let target = self.target;
        let topic_version = target.config.version;

        if target.deduplication().is_some() {
            let keys =
                self.proposed().filter_map(|incoming| Some(incoming.dedup.as_ref()?.key.clone()));
            let keyed =
                KeyedSend { topic_version, mode: self.key_mode(), keys: keys.collect(), send };
            return Command::KeyedSend(keyed.into());
        }

        if self.source == (Source::Grpc { is_ordered: true }) {
            return Command::PlacedSend(
                PlacedSend { topic_version, keys: Vec::new(), send }.into(),
            );
        }

        send.into()
    }

    fn key_mode(&self) -> KeyMode {
        let keys = || self.proposed().filter_map(|incoming| incoming.dedup.as_deref());

        if keys().any(|dedup| dedup.earlier.is_some()) {
            KeyMode::StoredElsewhere
        } else if self.source == Source::Import || keys().any(|dedup| dedup.is_replaced_elsewhere) {
            KeyMode::Reinstate
        } else {
            KeyMode::Send
        }
    }
}

/// The message of another broker group that makes it needless to propose this one. A half message is
/// proposed anyway, because its producer needs a transaction to end.
pub(super) fn stored_elsewhere(incoming: &Incoming) -> Option<&EarlierKey> {
    let needs_transaction = matches!(incoming.kind, Kind::Half { .. });
    incoming.dedup.as_ref()?.earlier.as_ref().filter(|_| !needs_transaction)
}

fn only(messages: Vec<NewMessage>) -> NewMessage {
    let [message] = messages.try_into().expect("the message was checked to be alone");
    message
}
