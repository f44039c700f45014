//! A history, sorted by topic, message and consumer group.

use std::collections::{BTreeMap, BTreeSet};

use super::entry::{Attempt, Entry};
use crate::history::Message;
use crate::operator::history::{Event, Line, Mode, Outcome};

#[derive(Default)]
pub(super) struct Accounts<'a> {
    pub(super) topics: BTreeMap<&'static str, Topic<'a>>,
    pub(super) groups: BTreeMap<&'a str, Group>,
}

#[derive(Default)]
pub(super) struct Topic<'a> {
    pub(super) messages: BTreeMap<Message, Account<'a>>,
    /// The messages that were sent with each key.
    pub(super) keys: BTreeMap<&'a str, BTreeSet<Message>>,
    pub(super) retention_ms: Option<u64>,
    pub(super) unexpected: Vec<String>,
}

/// The history of one message.
#[derive(Default)]
pub(super) struct Account<'a> {
    /// Never empty.
    pub(super) sends: Vec<&'a Attempt>,
    pub(super) recall: Removal,
    pub(super) purge: Removal,
}

/// The effect of all requests to remove a message in one way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Removal {
    #[default]
    None,
    /// The message may be delivered or not.
    Indeterminate,
    Confirmed {
        ms: u64,
    },
}

pub(super) struct Group {
    pub(super) topic: &'static str,
    pub(super) mode: Mode,
    pub(super) tag: Option<&'static str>,
    /// The latest delivery of each message.
    pub(super) delivered_ms: BTreeMap<Message, u64>,
    pub(super) resent_ms: BTreeMap<Message, u64>,
    pub(super) drained_ms: Option<u64>,
}

impl<'a> Accounts<'a> {
    pub(super) fn read(history: &'a [Line]) -> Self {
        let mut accounts = Self::default();
        for Line { ms, event } in history {
            match event {
                Event::Consumer { group, topic, mode } => {
                    accounts.groups.insert(group, Group::new(topic, *mode));
                }
                Event::Delivered { group, ids, .. } => {
                    accounts.group(group).delivered_ms.extend(ids.iter().map(|id| (*id, *ms)));
                }
                Event::Drained { group } => accounts.group(group).drained_ms = Some(*ms),
                Event::Ledger(entry) => accounts.enter(entry, *ms),
                _ => {}
            }
        }
        accounts
    }

    fn enter(&mut self, entry: &'a Entry, ms: u64) {
        match entry {
            Entry::Send(send) => {
                let topic = self.topic(send.topic);
                topic.messages.entry(send.id).or_default().sends.push(send);
                if let Some(key) = &send.key {
                    topic.keys.entry(key).or_default().insert(send.id);
                }
            }
            Entry::Recall { outcome: Outcome::Refused(_), .. } => {}
            Entry::Recall { topic, id, outcome } => {
                let account = self.topic(topic).messages.get_mut(id).expect("it was sent");
                account.recall.request(*outcome == Outcome::Ok, ms);
            }
            Entry::Purge { topic, is_confirmed } => {
                for account in self.topic(topic).messages.values_mut() {
                    account.purge.request(*is_confirmed, ms);
                }
            }
            Entry::Retention { topic, retention_ms } => {
                self.topic(topic).retention_ms = Some(*retention_ms);
            }
            Entry::Filter { group, tag } => self.group(group).tag = Some(tag),
            Entry::Resend { group, id, began_ms } => {
                self.group(group).resent_ms.insert(*id, *began_ms);
            }
            Entry::Unexpected { topic, what } => self.topic(topic).unexpected.push(what.clone()),
            Entry::Failed { .. } | Entry::Check { .. } => {}
        }
    }

    fn topic(&mut self, name: &'static str) -> &mut Topic<'a> {
        self.topics.entry(name).or_default()
    }

    fn group(&mut self, name: &str) -> &mut Group {
        self.groups.get_mut(name).expect("a consumer records its group first")
    }
}

impl Account<'_> {
    pub(super) fn first(&self) -> &Attempt {
        self.sends[0]
    }
}

impl Removal {
    pub(super) fn is_confirmed(self) -> bool {
        matches!(self, Self::Confirmed { .. })
    }

    fn request(&mut self, is_confirmed: bool, ms: u64) {
        if !self.is_confirmed() {
            *self = if is_confirmed { Self::Confirmed { ms } } else { Self::Indeterminate };
        }
    }
}

impl Group {
    fn new(topic: &'static str, mode: Mode) -> Self {
        Self {
            topic,
            mode,
            tag: None,
            delivered_ms: BTreeMap::new(),
            resent_ms: BTreeMap::new(),
            drained_ms: None,
        }
    }

    pub(super) fn has(&self, id: Message) -> bool {
        self.delivered_ms.contains_key(&id)
    }

    pub(super) fn filters_out(&self, send: &Attempt) -> bool {
        self.tag.is_some_and(|tag| tag != send.tag)
    }
}
