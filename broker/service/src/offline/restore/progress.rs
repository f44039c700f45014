//! The lines that a restore prints.

use std::time::{Duration, Instant};

use raft::RestoreStep;

/// Interval between progress lines of one phase.
const INTERVAL: Duration = Duration::from_secs(2);

/// A line for the operator.
pub enum Note {
    Progress(String),
    Warning(String),
}

pub(super) struct Progress {
    pub(super) print: fn(Note),
    phase: &'static str,
    at: Instant,
}

impl Progress {
    pub(super) fn new(print: fn(Note)) -> Self {
        Self { print, phase: "", at: Instant::now() }
    }

    pub(super) fn step(&mut self, step: RestoreStep) {
        match step {
            RestoreStep::Checking { done, total } => self.bytes("checking", done, total),
            RestoreStep::Copying { done, total } => self.bytes("copying", done, total),
        }
    }

    pub(super) fn bytes(&mut self, phase: &'static str, done: u64, total: u64) {
        self.show(phase, done >> 20, total.div_ceil(1 << 20), "MiB");
    }

    pub(super) fn show(&mut self, phase: &'static str, done: u64, total: u64, unit: &str) {
        if phase != self.phase || self.at.elapsed() >= INTERVAL {
            self.phase = phase;
            self.at = Instant::now();
            (self.print)(Note::Progress(format!("{phase}: {done} of {total} {unit}")));
        }
    }
}
