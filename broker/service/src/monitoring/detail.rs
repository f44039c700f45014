//! The values of the setting `metrics_detail`.

use std::str::FromStr;

/// The series that are exported. Each level includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// None by topic or consumer group, except for evictions and repeated keys.
    Node,
    /// No histograms by topic.
    Compact,
    Full,
}

impl FromStr for Detail {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "node" => Ok(Self::Node),
            "compact" => Ok(Self::Compact),
            "full" => Ok(Self::Full),
            _ => Err("expected full, compact or node".to_owned()),
        }
    }
}
