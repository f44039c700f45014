//! The outcome of each send, as known to its producer.

use std::collections::BTreeMap;

use crate::history::{Call, Key, Message, Op, Outcome, Record, Response};

/// The best outcome of all attempts to send a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SendOutcome {
    /// No attempt happened, and none ever will.
    Failed,
    Unknown,
    Done,
}

/// One message with all attempts to send it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sent {
    pub key: Key,
    pub fate: SendOutcome,
    /// The invocation time of the first attempt.
    pub began: u64,
    /// The time of the first acknowledgement; `u64::MAX` without one.
    pub acked: u64,
    /// The offset in the first acknowledgement, if any.
    pub offset: Option<u64>,
    /// The earliest delivery time by the wall clock, in ms.
    pub deliver_at: Option<u64>,
    pub message_group: Option<String>,
    /// Whether it is a half message of a transaction.
    pub half: bool,
    /// Indexes of the attempts in [`Record::ops`].
    pub attempts: Vec<usize>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sends {
    pub by_id: BTreeMap<Message, Sent>,
    /// Recalls that may have taken effect, as indexes into [`Record::ops`].
    pub recalls: BTreeMap<Message, Vec<usize>>,
}

impl Sends {
    #[must_use]
    pub fn of(record: &Record) -> Self {
        let mut sends = Self::default();
        for (position, op) in record.ops.iter().enumerate() {
            match &op.call {
                Call::Send { ids, .. } => {
                    for (nth, id) in ids.iter().enumerate() {
                        sends.add(position, op, *id, nth);
                    }
                }
                Call::Prepare { tx, .. } => sends.add(position, op, *tx, 0),
                Call::Recall { id } => {
                    let refused =
                        op.is_failed() || op.answer() == Some(&Response::Recall { done: false });
                    if !refused {
                        sends.recalls.entry(*id).or_default().push(position);
                    }
                }
                _ => {}
            }
        }
        sends
    }

    fn add(&mut self, position: usize, op: &Op, id: Message, nth: usize) {
        let sent = self.by_id.entry(id).or_insert_with(|| Sent::new(op));
        sent.attempts.push(position);
        let (fate, offset) = match &op.outcome {
            Outcome::Ok(Response::Send { offsets }) => {
                (SendOutcome::Done, offsets.get(nth).copied())
            }
            Outcome::Ok(_) => (SendOutcome::Done, None),
            Outcome::Unknown(_) => (SendOutcome::Unknown, None),
            Outcome::Failed(_) => (SendOutcome::Failed, None),
        };
        sent.fate = sent.fate.max(fate);
        if fate == SendOutcome::Done && op.ended < sent.acked {
            sent.acked = op.ended;
            sent.offset = offset;
        }
    }

    /// The messages of each queue, in the order of their ids.
    #[must_use]
    pub fn by_key(&self) -> BTreeMap<Key, Vec<(Message, &Sent)>> {
        let mut by_key: BTreeMap<Key, Vec<(Message, &Sent)>> = BTreeMap::new();
        for (id, sent) in &self.by_id {
            by_key.entry(sent.key).or_default().push((*id, sent));
        }
        by_key
    }
}

impl Sent {
    fn new(op: &Op) -> Self {
        let (deliver_at, message_group) = match &op.call {
            Call::Send { deliver_at, message_group, .. } => (*deliver_at, message_group.clone()),
            _ => (None, None),
        };
        Self {
            key: op.call.key().expect("a send has a queue"),
            fate: SendOutcome::Failed,
            began: op.began,
            acked: u64::MAX,
            offset: None,
            deliver_at,
            message_group,
            half: matches!(op.call, Call::Prepare { .. }),
            attempts: Vec::new(),
        }
    }

    /// The operations that tried to send it.
    pub fn ops<'r>(&self, record: &'r Record) -> impl Iterator<Item = &'r Op> {
        self.attempts.iter().map(|position| &record.ops[*position])
    }
}
