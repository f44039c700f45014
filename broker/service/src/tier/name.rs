//! The names of objects, below the prefix of a broker name.

use std::fmt;

use crate::machine::tier::{Object, ObjectId};
use crate::store::TopicId;

pub(crate) fn directory_name(directory: u64) -> String {
    format!("{directory:016x}")
}

pub(super) fn parse_directory(name: &str) -> Option<u64> {
    u64::from_str_radix(name, 16).ok().filter(|directory| directory_name(*directory) == name)
}

/// `DIRECTORY/TOPIC-NUMBER-TERM-NONCE.tier`. No two uploads have the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ObjectName {
    pub(super) directory: u64,
    pub(crate) id: ObjectId,
    pub(crate) term: u64,
    pub(super) nonce: u64,
}

impl ObjectName {
    pub(crate) fn of(Object { id, record }: &Object) -> Self {
        Self { directory: record.directory, id: *id, term: record.term, nonce: record.nonce }
    }

    /// Parses the end of a path or URL.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut path = text.strip_suffix(".tier")?.rsplit('/');
        let mut fields = path.next()?.splitn(4, '-');
        let topic = TopicId(fields.next()?.parse().ok()?);
        Some(Self {
            directory: parse_directory(path.next()?)?,
            id: ObjectId { topic, number: fields.next()?.parse().ok()? },
            term: fields.next()?.parse().ok()?,
            nonce: u64::from_str_radix(fields.next()?, 16).ok()?,
        })
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { directory, id: ObjectId { topic, number }, term, nonce } = self;
        write!(f, "{}/{topic}-{number}-{term}-{nonce:016x}.tier", directory_name(*directory))
    }
}
