//! The syntax of `limits.idle_group_pattern`.

use proto::ConsumerGroup;

/// Names of consumer groups, separated by commas. One that ends in `*` stands for all that begin so.
#[derive(Debug, Clone, Copy)]
pub(crate) struct GroupPattern<'a>(pub(crate) &'a str);

impl GroupPattern<'_> {
    fn items(&self) -> impl Iterator<Item = &str> {
        self.0.split(',').map(str::trim).filter(|item| !item.is_empty())
    }

    pub(crate) fn matches(&self, group: &ConsumerGroup) -> bool {
        self.items().any(|item| match item.strip_suffix('*') {
            Some(prefix) => group.as_str().starts_with(prefix),
            None => group.as_str() == item,
        })
    }

    /// The first item that no consumer group can match.
    pub(super) fn invalid_item(&self) -> Option<&str> {
        self.items().find(|item| {
            let name = item.strip_suffix('*').unwrap_or(item);
            !name.is_empty() && name.parse::<ConsumerGroup>().is_err()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_lists_names_and_prefixes() {
        let matches = |pattern, group: &str| GroupPattern(pattern).matches(&group.parse().unwrap());
        assert!(matches("cache-*, probe", "cache-17") && matches("cache-*, probe", "probe"));
        assert!(!matches("cache-*, probe", "probes") && !matches("", "probe"));
        assert!(matches("*", "billing"));
    }

    #[test]
    fn other_wildcards_are_invalid() {
        assert_eq!(GroupPattern("cache-*,*").invalid_item(), None);
        assert_eq!(GroupPattern("a, *-tmp").invalid_item(), Some("*-tmp"));
        assert_eq!(GroupPattern("cache-.*").invalid_item(), Some("cache-.*"));
    }
}
