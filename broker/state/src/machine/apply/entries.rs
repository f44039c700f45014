//! Applies committed entries.

use commitlog::{Bug, position::LogIndex};
use proto::Timestamp;
use raft::{Entry, Payload};

use super::table::Command;
use crate::machine::base::keys::membership;
use crate::machine::base::{ApplyContext, DecodeError, Effect, Outcome, Rejection};
use crate::machine::state::State;
use crate::store;

/// Why committed entries cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("command {number} of entry {index} cannot be read")]
    Command { index: LogIndex, number: usize, source: DecodeError },
}

/// The result of a call of [`State::apply_entries`].
#[derive(Debug)]
pub struct Applied {
    /// For each entry, one outcome per command.
    pub outcomes: Vec<Vec<Outcome>>,
    /// The effects, in order of occurrence.
    pub effects: Vec<Effect>,
}

impl State {
    /// Applies entries that directly follow [`State::applied`].
    ///
    /// # Errors
    /// The store failed, or a command cannot be decoded. The state must not be used afterwards.
    ///
    /// # Panics
    /// If the entries are not consecutive, or an invariant of the state is broken.
    pub fn apply_entries(&mut self, entries: Vec<Entry>) -> Result<Applied, Error> {
        let mut outcomes = Vec::with_capacity(entries.len());
        for entry in entries {
            outcomes.push(self.apply_entry(entry)?);
            if self.take_due_mark() {
                self.write(None)?;
                self.remember_digest();
            }
        }
        if self.is_write_due() {
            self.write(None)?;
        }
        let mut effects = std::mem::take(&mut self.core.effects);
        self.notify_subscribers(&mut effects);
        Ok(Applied { outcomes, effects })
    }

    fn apply_entry(&mut self, entry: Entry) -> Result<Vec<Outcome>, Error> {
        let index = entry.log_id.index;
        if let Some(applied) = self.applied {
            assert_eq!(applied.index.next(), index, "entries are applied without a gap");
            assert!(applied.term <= entry.log_id.term, "terms never decrease along the log");
        }
        self.core.stamp = self.core.stamp.max(Timestamp(entry.stamp));
        if Bug::B33.is_injected() {
            self.core.stamp = self.core.stamp.max(proto::clock::wall_now());
        }
        self.core.unflushed.since.get_or_insert(self.core.stamp);
        self.core.write_now |= !matches!(entry.payload, Payload::Batch(_));
        let outcomes = match entry.payload {
            Payload::Blank => vec![],
            Payload::Membership(membership) => {
                self.note_restore(entry.log_id);
                membership::put(&mut self.core.batch, &membership);
                self.membership = Some(membership);
                vec![]
            }
            Payload::Batch(commands) => self.apply_batch(index, commands)?,
        };
        self.applied = Some(entry.log_id);
        Ok(outcomes)
    }

    fn apply_batch(
        &mut self,
        index: LogIndex,
        commands: Vec<raft::Command>,
    ) -> Result<Vec<Outcome>, Error> {
        let mut outcomes = Vec::with_capacity(commands.len());
        self.begin_history_if_ended();
        self.update_forks();
        self.core.effects.reserve(commands.len());
        for (number, command) in commands.into_iter().enumerate() {
            let len = command.bytes.len();
            let end = command.position + len as u64;
            let at = ApplyContext {
                index,
                stamp: self.core.stamp,
                delivery: self
                    .queues
                    .take_command_id()
                    .unwrap_or_else(|| delivery_id(index, number)),
                end,
            };
            self.core.command = at.delivery;
            let command = Command::decode(command.bytes).map_err(|source| Error::Command {
                index,
                number,
                source,
            })?;
            self.core.unflushed.log_bytes += len;
            self.core.unflushed.work += command.work();
            self.core.work += command.work();
            self.core.write_now |= !command.may_defer_write();
            outcomes.push(match command.unplaced_send() {
                Some(topic) if self.needs_placed_sends(topic) => {
                    Outcome::Rejected(Rejection::TopicChanged)
                }
                Some(_) | None => command.apply(self, at)?,
            });
            self.queues.retained.reached(end, self.core.stamp);
            self.applied_end = Some(end);
        }
        Ok(outcomes)
    }
}

/// The unique id of a command, shared by all deliveries that it makes.
fn delivery_id(index: LogIndex, number: usize) -> u64 {
    const NUMBER_BITS: u32 = 20;
    let number = number as u64;
    assert!(number < 1 << NUMBER_BITS, "an entry holds fewer commands than {number}");
    assert!(index.0 < 1 << (u64::BITS - NUMBER_BITS), "index {index} is out of reach");
    (index.0 << NUMBER_BITS) | number
}
