//! Legacy encoding: the three fields of a search by key or tag, in the `key` of a classic `Query`.

/// Separates the parts. No key of a message has it, so an older leader finds nothing for a search
/// that it does not know.
const SEPARATOR: char = '\u{2}';

/// What `queryMsgByKey` looks for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Search {
    pub text: String,
    /// `text` is a tag and not a key.
    pub by_tag: bool,
    /// The ticket of the newest message of the previous page.
    pub previous: Option<u64>,
}

impl Search {
    pub fn new(text: String, by_tag: bool, previous: Option<u64>) -> Self {
        Self { text, by_tag, previous }
    }

    /// The first page of a search by key is the key itself.
    pub fn encode(self) -> String {
        let Self { text, by_tag, previous } = self;
        if !by_tag && previous.is_none() && !text.contains(SEPARATOR) {
            return text;
        }
        let previous = previous.map(|ticket| ticket.to_string()).unwrap_or_default();
        format!("{by_tag}{SEPARATOR}{previous}{SEPARATOR}{text}")
    }

    /// The reverse of [`Self::encode`].
    pub fn decode(key: &str) -> Self {
        match key.splitn(3, SEPARATOR).collect::<Vec<_>>()[..] {
            [by_tag, previous, text] => {
                Self::new(text.to_owned(), by_tag == "true", previous.parse().ok())
            }
            _ => Self::new(key.to_owned(), false, None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_stable() {
        for (text, by_tag, previous, encoded) in [
            ("order-1", false, None, "order-1"),
            ("paid", true, None, "true\u{2}\u{2}paid"),
            ("order-1", false, Some(7), "false\u{2}7\u{2}order-1"),
            ("a\u{2}b\u{2}c", false, None, "false\u{2}\u{2}a\u{2}b\u{2}c"),
        ] {
            let search = Search::new(text.to_owned(), by_tag, previous);
            assert_eq!(Search::decode(encoded), search);
            assert_eq!(search.encode(), encoded);
        }
    }
}
