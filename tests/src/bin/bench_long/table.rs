//! The measurements, as the Markdown table of `docs/performance/scale.md`.

use std::fmt;

use crate::size::Size;

/// One measurement, and whether it meets its target, if it has one.
#[derive(Debug)]
struct Row {
    what: String,
    measured: String,
    reach: String,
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
    pub(crate) fn note(&mut self, what: impl Into<String>, measured: impl Into<String>) {
        self.push(what.into(), measured.into(), String::new(), false);
    }

    /// Adds a measurement with its target, and whether it is met.
    pub(crate) fn reach(
        &mut self,
        what: impl Into<String>,
        measured: impl Into<String>,
        reach: impl Into<String>,
        reached: bool,
    ) {
        self.push(what.into(), measured.into(), reach.into(), !reached);
    }

    fn push(&mut self, what: String, measured: String, reach: String, missed: bool) {
        let row = Row { what, measured, reach, missed };
        println!("  {row}");
        self.rows.push(row);
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let missed = if self.missed { ": missed" } else { "" };
        write!(f, "| {} | {} | {}{missed} |", self.what, self.measured, self.reach)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.size.is_full() {
            writeln!(f, "At {} of the full sizes, which is a trial and no figure:\n", self.size)?;
        }
        writeln!(f, "| what | measured | to reach |")?;
        write!(f, "|---|---|---|")?;
        self.rows.iter().try_for_each(|row| write!(f, "\n{row}"))
    }
}
