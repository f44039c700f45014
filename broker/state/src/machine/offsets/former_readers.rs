//! The readers that a topic had when it was deleted. Feature level 11.

use bytes::BytesMut;

use crate::machine::base::{DecodeError, Encoding, Field, Input, layout};

/// A consumer group, or one of its clients. Both are named by their hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormerReader {
    pub group: u64,
    /// 0 if only the consumer group is known.
    pub client: u64,
}

layout!(struct FormerReader { group, client });

/// A sorted list, without repeats.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FormerReaders(Vec<FormerReader>);

impl FormerReaders {
    /// Maximum readers of one topic.
    pub const MAX: usize = 4096;

    /// `None` if there are more than [`Self::MAX`].
    pub fn new(mut readers: Vec<FormerReader>) -> Option<Self> {
        readers.sort_unstable();
        readers.dedup();
        (readers.len() <= Self::MAX).then_some(Self(readers))
    }

    pub fn as_slice(&self) -> &[FormerReader] {
        &self.0
    }

    pub fn contains(&self, reader: FormerReader) -> bool {
        self.0.binary_search(&reader).is_ok()
    }

    pub fn has_group(&self, group: u64) -> bool {
        self.0.binary_search_by_key(&group, |reader| reader.group).is_ok()
    }
}

impl Encoding for FormerReaders {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode_field(out);
    }

    fn decode(input: &mut Input) -> Result<Self, DecodeError> {
        let mut readers: Vec<FormerReader> = input.field("readers")?;
        readers.sort_unstable();
        readers.dedup();
        Ok(Self(readers))
    }
}
