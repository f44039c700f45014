//! Generates the commands that return chosen dead letters.

use proto::{QueueId, QueueOffset};

use super::{Generator, name};
use crate::machine::apply::table::Command;
use crate::machine::dead_letters::{ResendDeadLetters, ReturnDeadLetters, ReturnedLetter};

impl Generator<'_> {
    pub(super) fn dead_letters(&mut self) -> Command {
        let group = self.one_of(["g", "fifo"]);
        let letters = name(&format!("%DLQ%{group}"));
        let offsets: Vec<QueueOffset> = (0..3).map(|_| self.offset(&letters, QueueId(0))).collect();
        if self.one_in(2) {
            return Command::ResendDeadLetters(ResendDeadLetters { group: name(group), offsets });
        }

        let successor = Some(self.topic());
        let letter = |offset| ReturnedLetter { offset, successor: successor.clone() };
        Command::ReturnDeadLetters(ReturnDeadLetters {
            group: name(group),
            to_all: self.one_in(2),
            letters: offsets.into_iter().map(letter).collect(),
        })
    }
}
