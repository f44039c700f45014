//! Dead letters, their redrive, and the retries of classic consumers.

pub mod commands;
mod copies;
mod dead_letter;
mod exclusive;
mod expired;
pub(crate) mod keys;
mod move_retries;
mod records;
mod redrive;
mod resend;
mod resend_message;
mod return_letters;
mod send_back;
mod skip_retries;
mod with_message;

pub use commands::DeadLetterExpired;
pub(crate) use commands::{
    AppendDeadLetter, DeadLetter, MoveRetries, Redrive, RedriveToGroup, ResendDeadLetters, SendBack,
};
pub use resend_message::ResendMessage;
pub use return_letters::{ReturnDeadLetters, ReturnedLetter};
pub use skip_retries::SkipRetries;
pub use with_message::{FailureCommand, WithMessage};

use std::{collections::BTreeMap, sync::Arc};

use proto::{QueueId, QueueOffset};

use crate::machine::base::Core;
use crate::machine::catalog::Catalog;
use crate::machine::queues::QueueEntry;
use crate::machine::queues::{EntryKey, Queues};
use crate::machine::subscriptions::Subscriptions;
use crate::machine::timers::Timers;
use crate::store::{self, Kv, TopicId};
use copies::Copies;
use keys::{dead_letter::Origin, exclusive::Ranges, resent::Resent};

#[derive(Debug)]
pub(crate) struct DeadLetters {
    kv: Arc<dyn Kv>,
    /// The next offset to redrive in each dead-letter queue.
    pub(crate) redriven: BTreeMap<(TopicId, QueueId), QueueOffset>,
    /// Dead letters at or above those offsets that were resent individually.
    pub(crate) resent: Resent,
    /// Dead letters that were redriven to one consumer group.
    pub(crate) exclusive: Ranges,
    pub(crate) copies: Copies,
    /// Origins of new dead letters, which the store does not have yet.
    pub(crate) origins: BTreeMap<EntryKey, Origin>,
}

impl DeadLetters {
    pub(crate) fn load(kv: &Arc<dyn Kv>) -> Result<Self, store::Error> {
        Ok(Self {
            kv: Arc::clone(kv),
            redriven: keys::redrive::load(&**kv)?,
            resent: keys::resent::load(&**kv)?,
            exclusive: keys::exclusive::load(&**kv)?,
            copies: Copies::load(kv)?,
            origins: BTreeMap::new(),
        })
    }
}

/// The parts of the state that these commands use.
pub(crate) struct DeadLetterApplier<'a> {
    pub(super) core: &'a mut Core,
    pub(super) catalog: &'a mut Catalog,
    pub(super) queues: &'a mut Queues,
    pub(super) timers: &'a mut Timers,
    pub(super) subscriptions: &'a mut Subscriptions,
    pub(super) dead_letters: &'a mut DeadLetters,
    /// The copy of an offloaded message that the command carries.
    pub(super) supplied: Option<(EntryKey, QueueEntry)>,
}
