//! The measurements, as the Markdown table of `docs/testing/scale.md`.

use std::fmt;

use crate::size::Size;

/// One measurement, and whether it meets its target, if it has one.
#[derive(Debug)]
struct Row {
    label: String,
    measured: String,
    target: String,
    missed: bool,
}

/// Measurements in the order in which they were taken. Each is also printed at once.
#[derive(Debug)]
pub(crate) struct Table {
    size: Size,
    rows: Vec<Row>,
}

impl Table {
    pub(crate) fn new(size: Size) -> Self {
        Self { size, rows: Vec::new() }
    }

    /// Adds a measurement without a target.
    pub(crate) fn note(&mut self, label: impl Into<String>, measured: impl Into<String>) {
        self.push(label.into(), measured.into(), String::new(), false);
    }

    /// Adds a measurement with its target, and whether it is met.
    pub(crate) fn check(
        &mut self,
        label: impl Into<String>,
        measured: impl Into<String>,
        target: impl Into<String>,
        met: bool,
    ) {
        self.push(label.into(), measured.into(), target.into(), !met);
    }

    fn push(&mut self, label: String, measured: String, target: String, missed: bool) {
        let row = Row { label, measured, target, missed };
        println!("  {row}");
        self.rows.push(row);
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let missed = if self.missed { ": missed" } else { "" };
        write!(f, "| {} | {} | {}{missed} |", self.label, self.measured, self.target)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.size.is_full() {
            writeln!(f, "At {} of the full sizes, so this is only a smoke test:\n", self.size)?;
        }
        writeln!(f, "| measurement | result | target |")?;
        write!(f, "|---|---|---|")?;
        self.rows.iter().try_for_each(|row| write!(f, "\n{row}"))
    }
}
