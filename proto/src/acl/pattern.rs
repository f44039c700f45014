//! Resource patterns of policies.

use std::{fmt, str::FromStr};

use super::InvalidAcl;
use crate::{
    limits,
    name::owning_group,
    remoting,
    users::{Permission, permission::Kind},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Type {
    Any,
    Cluster,
    Namespace,
    Topic,
    Group,
}

const TYPES: [(Type, &str); 4] = [
    (Type::Cluster, "Cluster"),
    (Type::Namespace, "Namespace"),
    (Type::Topic, "Topic"),
    (Type::Group, "Group"),
];

/// `*`, `Type:name` or `Type:prefix*`. The trace topic is matched by RocketMQ's name and by ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern {
    of: Type,
    name: String,
    is_prefix: bool,
}

impl Pattern {
    pub(super) fn matches(&self, permission: &Permission, cluster: &str) -> bool {
        let name = permission.name.as_str();
        match (self.of, permission.kind()) {
            (_, Kind::Super) => false,
            (Type::Any, _) => true,
            (Type::Cluster, Kind::Cluster) => self.matches_name(cluster),
            (Type::Topic, Kind::Topic) => {
                self.matches_name(name) || self.matches_name(remoting::topic_name(name))
            }
            (Type::Group, Kind::Group) => self.matches_name(name),
            (Type::Namespace, Kind::Topic | Kind::Group) => {
                let qualified = owning_group(name).unwrap_or(name).split_once('%');
                qualified.is_some_and(|(space, _)| !space.is_empty() && self.matches_name(space))
            }
            _ => false,
        }
    }

    fn matches_name(&self, name: &str) -> bool {
        if self.is_prefix { name.starts_with(&self.name) } else { name == self.name }
    }
}

impl FromStr for Pattern {
    type Err = InvalidAcl;

    fn from_str(text: &str) -> Result<Self, InvalidAcl> {
        if text.trim() == "*" {
            return Ok(Self { of: Type::Any, name: String::new(), is_prefix: true });
        }
        let invalid = || {
            InvalidAcl(format!(
                "invalid resource {text:?}: expected *, or Cluster, Namespace, Topic or Group with a name, such as Topic:orders or Group:billing*"
            ))
        };
        let (of, pattern) = text.trim().split_once(':').ok_or_else(invalid)?;
        let (of, _) = TYPES
            .into_iter()
            .find(|(_, name)| name.eq_ignore_ascii_case(of))
            .ok_or_else(invalid)?;
        let name = pattern.strip_suffix('*').unwrap_or(pattern);
        let illegal = |c: char| c == '*' || c.is_whitespace() || c.is_control();
        if pattern.is_empty() || name.len() > limits::GROUP_TOPIC_CHARS || name.contains(illegal) {
            return Err(invalid());
        }
        let stored = remoting::topic(pattern).ok().filter(|_| of == Type::Topic);
        let is_prefix = name != pattern;
        Ok(Self {
            of,
            name: stored.map_or_else(|| name.to_owned(), |stored| stored.to_string()),
            is_prefix,
        })
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((_, of)) = TYPES.into_iter().find(|(of, _)| *of == self.of) {
            write!(f, "{of}:{}", self.name)?;
        }
        f.write_str(if self.is_prefix { "*" } else { "" })
    }
}
