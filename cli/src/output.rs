//! Command output, as text and tables or as JSON.

use std::io::{self, Write};

use comfy_table::{LineStyle, Table, TableStyle};
use proto::text::escaped;
use serde::Serialize;
use serde_json::Value;

/// The result of one command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Report {
    parts: Vec<Part>,
    json: Value,
    note: Option<String>,
    /// Set if the command fails after printing the report.
    failed: Option<String>,
    /// The same for an error of some broker groups.
    pub(crate) error: Option<Box<proto::admin::Error>>,
    /// Whether that failure is retryable.
    pub(crate) retryable: bool,
    /// A dry run found a difference, which has an exit code of its own.
    pub(crate) has_drift: bool,
    /// The command has written its output itself.
    is_silent: bool,
}

#[derive(Clone, Debug)]
enum Part {
    Line(String),
    Rows(Rows),
}

/// A table.
#[derive(Clone, Debug)]
pub(crate) struct Rows {
    header: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Rows {
    pub(crate) fn new<const N: usize>(header: [&'static str; N]) -> Self {
        Self { header: header.to_vec(), rows: Vec::new() }
    }

    /// Adds a row, which must have one cell per column.
    pub(crate) fn push<const N: usize>(&mut self, cells: [String; N]) {
        assert_eq!(N, self.header.len(), "a row has a cell for each column");
        self.rows.push(cells.map(|cell| escaped(&cell)).into());
    }
}

impl Report {
    /// Creates a report with this JSON form.
    pub(crate) fn new(output: impl Serialize) -> Self {
        let json = serde_json::to_value(output).expect("the keys of an output are strings");
        Self { json, ..Self::default() }
    }

    pub(crate) fn silent() -> Self {
        Self { is_silent: true, ..Self::default() }
    }

    #[must_use]
    pub(crate) fn drifted(self) -> Self {
        Self { has_drift: true, ..self }
    }

    #[must_use]
    pub(crate) fn line(mut self, text: impl Into<String>) -> Self {
        self.parts.push(Part::Line(escaped(&text.into())));
        self
    }

    /// Adds multi-line text that this tool generated.
    #[must_use]
    pub(crate) fn document(mut self, text: &str) -> Self {
        self.parts.push(Part::Line(escaped_lines(text)));
        self
    }

    #[must_use]
    pub(crate) fn rows(mut self, rows: Rows) -> Self {
        self.parts.push(Part::Rows(rows));
        self
    }

    /// Makes the command fail with this error after the report is written.
    #[must_use]
    pub(crate) fn failing(mut self, why: impl Into<String>) -> Self {
        self.failed = Some(why.into());
        self
    }

    /// Like [`Self::failing`], with the exit code of a retryable failure.
    #[must_use]
    pub(crate) fn not_done(self, why: String) -> Self {
        Self { retryable: true, ..self.failing(why) }
    }

    /// Makes the command fail with the error of some broker groups, after the part of the others.
    #[must_use]
    pub(crate) fn beside(self, error: Option<proto::admin::Error>) -> Self {
        Self { error: error.map(Box::new), ..self }
    }

    /// Adds a field to the JSON form.
    #[must_use]
    pub(crate) fn field(mut self, name: &str, value: Value) -> Self {
        self.json[name] = value;
        self
    }

    /// Adds the JSON's `note`. With text it is a warning, because scripts compare the output.
    pub(crate) fn note(mut self, note: Option<String>) -> Self {
        self.json["note"] = note.clone().into();
        Self { note, ..self }
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.failed.as_deref()
    }

    pub(crate) fn write(&self, as_json: bool, out: &mut dyn Write) -> io::Result<()> {
        if self.is_silent {
            return Ok(());
        }
        if as_json {
            return writeln!(out, "{:#}", self.json);
        }

        writeln!(out, "{}", self.text())?;
        if let Some(note) = &self.note {
            out.flush()?;
            crate::terminal::warn(note);
        }
        Ok(())
    }

    /// The text form.
    pub(crate) fn text(&self) -> String {
        let show = |part: &Part| match part {
            Part::Line(text) => text.clone(),
            Part::Rows(rows) => table(rows).trim_fmt(),
        };
        self.parts.iter().map(show).collect::<Vec<_>>().join("\n")
    }
}

/// Escapes everything but line feeds and tabs.
pub(crate) fn escaped_lines(text: &str) -> String {
    let line = |line: &str| line.split('\t').map(escaped).collect::<Vec<_>>().join("\t");
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Only a line under the header, so that many rows fit on a screen.
const STYLE: TableStyle =
    TableStyle::new().header_separator(LineStyle::none().fill('─').junction('─'));

fn table(rows: &Rows) -> Table {
    let mut table = Table::new();
    table.load_style(STYLE);
    table.set_header(rows.header.clone());
    for row in &rows.rows {
        table.add_row(row);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> Report {
        let mut rows = Rows::new(["topic", "queues"]);
        rows.push(["orders".into(), "8".into()]);
        Report::new(serde_json::json!({ "topic": "orders" })).line("one topic").rows(rows)
    }

    fn written(as_json: bool) -> String {
        let mut out = Vec::new();
        report().write(as_json, &mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn people_see_text_and_aligned_tables() {
        let lines = ["one topic", " topic    queues", "─────────────────", " orders   8"];
        assert_eq!(written(false).lines().collect::<Vec<_>>(), lines);
    }

    #[test]
    fn programs_see_json_and_nothing_else() {
        let json: Value = serde_json::from_str(&written(true)).unwrap();
        assert_eq!(json["topic"], "orders");
    }
}
