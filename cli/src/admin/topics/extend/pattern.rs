//! Patterns of topic names.

use std::{convert::Infallible, fmt, str::FromStr};

/// A name in which `*` stands for any text.
#[derive(Debug, Clone)]
pub(super) struct Pattern(String);

impl Pattern {
    pub(super) fn matches(&self, name: &str) -> bool {
        let Some((head, last)) = self.0.rsplit_once('*') else { return self.0 == name };
        let mut parts = head.split('*');
        let first = parts.next().unwrap_or_default();

        let middle = name.strip_prefix(first).and_then(|rest| rest.strip_suffix(last));
        let after = |rest, part| str::split_once(rest, part).map(|(_, after)| after);
        middle.and_then(|middle| parts.try_fold(middle, after)).is_some()
    }
}

impl FromStr for Pattern {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<Self, Infallible> {
        Ok(Self(text.trim().to_owned()))
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        for (pattern, name, expected) in [
            ("orders", "orders", true),
            ("order", "orders", false),
            ("*", "orders", true),
            ("shop%*", "shop%orders", true),
            ("*-eu", "orders-eu-old", false),
            ("a*b*c", "abc", true),
            ("a*b*c*d", "acbd", false),
            ("ab*ba", "aba", false),
            ("a**", "a", true),
        ] {
            assert_eq!(Pattern(pattern.into()).matches(name), expected, "{pattern} {name}");
        }
    }
}
