//! The English texts that both front ends show. `console/locales/` translates their patterns.

mod findings;
mod lanes;
mod results;

use std::fmt::{self, Display};

pub use self::{
    findings::{Finding, conflicts, findings},
    lanes::{LaneReport, lane, lanes},
    results::{cause, count, is_loss, outcome, pending},
};

/// A text with its arguments, for which `{0}`, `{1}` and so on stand in the pattern.
#[derive(Debug, Clone, Default)]
pub struct Text {
    pub pattern: &'static str,
    pub arguments: Vec<String>,
}

pub fn text(pattern: &'static str, arguments: &[&dyn Display]) -> Text {
    Text { pattern, arguments: arguments.iter().map(ToString::to_string).collect() }
}

impl Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&fill(self.pattern, &self.arguments))
    }
}

/// In one pass, so that braces in an argument stay as they are.
pub fn fill(pattern: &str, arguments: &[String]) -> String {
    let mut parts = pattern.split('{');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let filled = part.split_once('}').and_then(|(number, rest)| {
            Some([arguments.get(number.parse::<usize>().ok()?)?.as_str(), rest])
        });
        out.extend(filled.unwrap_or(["{", part]));
    }
    out
}
