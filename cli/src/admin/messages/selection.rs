//! The flags that select messages for an export, a redrive or a resend.

use anyhow::{Result, ensure};
use clap::Args;
use proto::{TagFilter, admin::Selection};

use super::scan::parse_sql;

#[derive(Debug, Args)]
pub(crate) struct Filters {
    /// Only messages with these tags: `a || b`.
    #[arg(short = 's', long = "subExpression", value_parser = tags)]
    tags: Option<String>,
    /// Only messages with this key.
    #[arg(short = 'k', long = "msgKey", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Only messages whose properties pass this SQL92 filter: `region = 'eu' AND amount > 100`.
    #[arg(long, value_parser = parse_sql)]
    sql: Option<String>,
}

fn tags(text: &str) -> Result<String> {
    text.parse::<TagFilter>()?;
    Ok(text.to_owned())
}

impl Filters {
    /// Refuses the likely mistakes in a selection of messages that will be delivered again.
    pub(crate) fn check(&self, selection: &Selection) -> Result<()> {
        let is_blank = self.tags.as_ref().is_some_and(|tags| tags.trim().is_empty());
        ensure!(!is_blank, "--subExpression is empty; give '*' for all tags");

        let is_reversed = (1..=selection.from_ms).contains(&selection.until_ms);
        ensure!(!is_reversed, "--beginTimestamp must be before --endTimestamp");
        Ok(())
    }

    /// The times are ms since 1970.
    pub(crate) fn between(&self, from_ms: Option<u64>, until_ms: Option<u64>) -> Selection {
        Selection {
            from_ms: from_ms.unwrap_or(0),
            // 0 would mean no bound.
            until_ms: until_ms.map_or(0, |until| until.max(1)),
            tags: self.tags.clone().unwrap_or_default(),
            key: self.key.clone().unwrap_or_default(),
            sql: self.sql.clone().unwrap_or_default(),
        }
    }
}
